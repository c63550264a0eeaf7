/**
 * Tracks the znode and the session of each local lease attempt. If the response to a create is lost, the znode is found again
 * by its name.
 */
import type { LeaseRequest, PlaceInLine } from '../../core/ports/lease-store.ts'
import { createBelow } from './names.ts'
import type { SharedSession, ZookeeperSessions } from './sessions.ts'
import type { LeaseLayout, QueueEntry } from './wait-queue.ts'

export interface Attempt {
  readonly session: SharedSession
  /** Its node, once its name is known. */
  node?: { readonly name: string; readonly created: bigint }
  /** The create got no response, so the znode may exist. */
  isDoubtful: boolean
  /** The deadline of the granted lease. A repeated request does not extend it. */
  untilMs?: number
  /** The watch of a waiting attempt. `what` is the znode that it watches, or else the names of the whole queue. */
  waits?: { line: PlaceInLine; readonly what: string } | undefined
}

export interface LeaseAttempts {
  get(attemptId: string): Attempt | undefined
  /** Returns the existing attempt, or a new one if its session has expired. */
  enter(request: LeaseRequest): Attempt
  /** Creates the attempt's znode if needed, and returns the queue. This takes one round trip unless a response was lost. */
  enqueue(attempt: Attempt, request: LeaseRequest): Promise<readonly QueueEntry[]>
  forget(attemptId: string): void
}

const foldersMax = 10_000

export function leaseAttempts(
  sessions: ZookeeperSessions,
  { folderOf, nodePrefix, parseQueue, inheritsAcl }: LeaseLayout,
): LeaseAttempts {
  const attempts = new Map<string, Attempt>()

  /** Parent znodes that existed recently. */
  const folders = new Set<string>()

  function rememberFolder(folder: string): void {
    folders.add(folder)
    const [oldest = ''] = folders
    if (folders.size > foldersMax) folders.delete(oldest)
  }

  function forget(attemptId: string): void {
    const attempt = attempts.get(attemptId)
    if (attempt === undefined) return
    attempt.waits = undefined
    attempt.session.leave()
    attempts.delete(attemptId)
  }

  function enter({ attemptId, ttlMs }: LeaseRequest): Attempt {
    const existing = attempts.get(attemptId)
    if (existing !== undefined && !existing.session.client.lost.aborted) return existing
    forget(attemptId) // its node went with its session
    const attempt: Attempt = { session: sessions.enter(ttlMs), isDoubtful: false }
    attempts.set(attemptId, attempt)
    return attempt
  }

  async function enqueue(attempt: Attempt, request: LeaseRequest): Promise<readonly QueueEntry[]> {
    const { name, attemptId, holder = '' } = request
    const { client } = attempt.session
    const folder = folderOf(name)
    const children = async (): Promise<readonly QueueEntry[]> =>
      parseQueue((await client.children(folder)) ?? [])
    if (attempt.isDoubtful) await findNode(attempt, name, attemptId)
    if (attempt.node !== undefined) {
      const entries = await children()
      if (entries.some((entry) => entry.name === attempt.node?.name)) return entries
    }
    const prefix = `${folder}/${nodePrefix(request)}`
    attempt.isDoubtful = true
    const creation = {
      create: prefix,
      value: holder,
      kind: 'ephemeral-sequential',
      inheritsAcl,
    } as const
    if (!folders.has(folder)) {
      // This create is pipelined. If it fails, the parent exists or `createBelow` creates it.
      client.change({ create: folder, value: '', kind: 'container', inheritsAcl }).catch(() => {})
      rememberFolder(folder)
    }
    const creating = createBelow(client, creation, 'container')
    const [created, entries] = await Promise.all([creating, children()])
    attempt.node = {
      name: created.path.slice(folder.length + 1),
      created: created.stat?.created ?? 0n,
    }
    attempt.isDoubtful = false
    // Where the folder had to be made first, the children were read too early.
    return entries.some((entry) => entry.name === attempt.node?.name) ? entries : children()
  }

  /** Nodes of an older session are never adopted: they vanish with it. */
  async function findNode(attempt: Attempt, name: string, attemptId: string): Promise<void> {
    const { client } = attempt.session
    const folder = folderOf(name)
    const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
    const entry = parseQueue(names).find((other) => other.attemptId === attemptId)
    const stat = entry && (await client.exists(`${folder}/${entry.name}`))
    if (entry && stat?.owner === client.sessionId) {
      attempt.node = { name: entry.name, created: stat.created }
    }
    attempt.isDoubtful = false
  }

  return { get: (attemptId) => attempts.get(attemptId), enter, enqueue, forget }
}
