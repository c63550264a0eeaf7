/**
 * Takes snapshots when the log has grown, sends them to followers that need compacted entries, and installs those from the
 * leader. A snapshot is always durable before anything is discarded because of it.
 *
 * - Saving: `saveNow` writes the snapshot, and then tells the protocol and the log to discard entries. One save runs at a
 *   time.
 * - Sending: `send` streams the stored snapshot on a connection of its own, and tells the protocol whether it arrived.
 * - Installing: `receiveOne` stores the file, and offers it to the protocol. If that answers with `install`, `installReceived`
 *   adopts the file in the writer's queue, so in order with the log's writes. `loadInstalled` then restores the state machine.
 *   From `install` until then, no snapshot is saved or accepted.
 */
import { asError, errorFields, errorMessage } from '../../../errors/describe-error.ts'
import { UnavailableError } from '../../../errors/errors.ts'
import type { Observer } from '../../../observability/observer.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { MemberId, SnapshotMark } from '../../raft/log/entry.ts'
import type { RaftInput } from '../../raft/types.ts'
import type { Applier } from './applier.ts'
import type { HostLimits } from './options.ts'
import { loadSnapshot } from './storage/snapshot-files.ts'
import type { RaftStorage } from './storage/types.ts'
import type { Writer } from './storage/writer.ts'
import type { Channel } from './transport/channel.ts'
import {
  type ReceivedSnapshot,
  receiveSnapshot,
  sendSnapshot,
} from './transport/snapshot-transfer.ts'
import type { Transport } from './transport/transport.ts'
import type { ReplicatedMachine } from './types.ts'

export interface SnapshotManagerOptions {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly machine: ReplicatedMachine
  readonly storage: RaftStorage
  readonly writer: Writer
  readonly applier: Applier
  readonly transport: () => Transport
  readonly limits: HostLimits
  readonly silentMs: number
  /** Returns the term and the configuration at an applied index. */
  markAt(index: number): SnapshotMark | undefined
  /** Returns the first entry to keep behind a snapshot at this index. */
  keepFrom(index: number): number
  /** Returns the last index that a follower has acknowledged, if this member leads. */
  matchOf(member: MemberId): number | undefined
  push(input: RaftInput): void
  /** Called after a snapshot has been installed. */
  replaced(mark: SnapshotMark): void
  failed(error: Error): void
}

export interface SnapshotManager {
  /** The index of this member's newest snapshot. */
  readonly index: number
  saveIfDue(): void
  /** @returns its index. @throws {UnavailableError} the disk is full: nothing was lost. */
  save(): Promise<number>
  send(to: MemberId, term: number): void
  receive(from: MemberId, link: Channel): void
  install(mark: SnapshotMark): void
  stop(): void
}

/** What an entry takes in memory beside its command, generously. */
const entryOverheadBytes = 512

export function createSnapshotManager(options: SnapshotManagerOptions): SnapshotManager {
  const { runtime, observer, machine, storage, applier, push } = options
  const { snapshotEveryBytes, snapshotEveryEntries } = options.limits
  const ending = new AbortController()
  /** The open connections in both directions. Those in `incoming` bring a snapshot here. */
  const transfers = new Set<Channel>()
  const incoming = new WeakSet<Channel>()
  let index = storage.restored.snapshot.index
  let saving: Promise<number> | undefined
  /** The last one that came, until it is adopted or abandoned. */
  let received: ReceivedSnapshot | undefined
  /** The last incoming transfer. They run one after the other, because they share a file. */
  let receiving: Promise<void> | undefined
  let installing = false
  /** After a save has failed on a full disk, the next waits until this index is applied. */
  let retryAtIndex = 0
  /** The snapshots that followers are receiving or installing. */
  const sent = new Map<MemberId, { readonly index: number; readonly sizeBytes: number }>()

  async function saveNow(): Promise<number> {
    const mark = options.markAt(applier.index)
    if (mark === undefined || mark.index <= index) return index
    applier.resetBytes()
    await storage.saveSnapshot(mark, machine.snapshot())
    index = mark.index
    const keepFrom = options.keepFrom(mark.index)
    push({ kind: 'compact', mark, keepFrom })
    options.writer.job(() => storage.compact(mark, keepFrom))
    observer.event('raftSnapshotSaved', { index: mark.index })
    return index
  }

  /** Captures the state synchronously, and then writes it. */
  function save(): Promise<number> {
    if (installing) return Promise.reject(new UnavailableError('a snapshot is being put in place'))
    saving ??= saveNow().finally(() => {
      saving = undefined
    })
    return saving
  }

  /**
   * A new snapshot would discard the entries that such a follower needs next, and under load it would never catch up. The
   * wait ends when the log has outgrown the snapshot, which is then the cheaper one to send.
   */
  function isLogNeeded(): boolean {
    for (const [member, snapshot] of sent) {
      const isBehind = (options.matchOf(member) ?? Number.POSITIVE_INFINITY) < snapshot.index
      const logBytes = applier.bytes + (applier.index - index) * entryOverheadBytes
      if (isBehind && logBytes < snapshot.sizeBytes) return true
      sent.delete(member)
    }
    return false
  }

  function saveIfDue(): void {
    const due = applier.index - index >= snapshotEveryEntries || applier.bytes >= snapshotEveryBytes
    if (!due || saving !== undefined || installing || applier.index < retryAtIndex) return
    if (isLogNeeded()) return
    runtime.tasks.spawn('raft-snapshot', async () => {
      try {
        await save()
      } catch (error) {
        // After a full disk the log is intact. After any other error the state of the disk is unknown.
        if (!(error instanceof UnavailableError)) return options.failed(asError(error))
        retryAtIndex = applier.index + Math.max(1, Math.floor(snapshotEveryEntries / 4))
        observer.event('raftSnapshotNotSaved', {
          reason: errorMessage(error),
          ...errorFields(error),
        })
      }
    })
  }

  function send(to: MemberId, term: number): void {
    runtime.tasks.spawn('raft-snapshot-send', async () => {
      let link: Channel | undefined
      let sentIndex = 0
      try {
        // The log behind the snapshot in place is about to be discarded. A failed save is reported by its caller.
        if (saving !== undefined) await saving.catch(() => {})
        const snapshot = await storage.readSnapshot()
        if (snapshot === undefined) throw new UnavailableError('there is no snapshot to send')
        sentIndex = snapshot.mark.index
        sent.set(to, { index: sentIndex, sizeBytes: snapshot.sizeBytes })
        try {
          link = await options.transport().openSnapshot(to, ending.signal)
          transfers.add(link)
          await sendSnapshot(runtime.timers, link, snapshot, term, options.silentMs)
        } finally {
          await snapshot.close()
        }
        observer.event('raftSnapshotSent', { to, index: sentIndex })
        push({ kind: 'snapshot-sent', to, index: sentIndex, arrived: true })
      } catch (error) {
        sent.delete(to)
        link?.close(asError(error))
        observer.event('raftSnapshotNotSent', { to, reason: asError(error).message })
        push({ kind: 'snapshot-sent', to, index: sentIndex, arrived: false })
      } finally {
        if (link !== undefined) transfers.delete(link)
      }
    })
  }

  /** A new transfer cancels earlier ones, because it comes from the current leader. */
  function receive(from: MemberId, link: Channel): void {
    for (const other of transfers) if (incoming.has(other)) other.close(supersededError())
    transfers.add(link)
    incoming.add(link)
    const before = receiving ?? Promise.resolve()
    receiving = before.then(() => receiveOne(from, link))
    const task = receiving
    runtime.tasks.spawn('raft-snapshot-receive', () => task)
  }

  async function receiveOne(from: MemberId, link: Channel): Promise<void> {
    try {
      if (link.over || ending.signal.aborted) return
      const isWanted = (mark: SnapshotMark): boolean => {
        const newestIndex = Math.max(applier.index, index, received?.offer.mark.index ?? 0)
        return !installing && mark.index > newestIndex
      }
      const snapshot = await receiveSnapshot(
        runtime.timers,
        link,
        storage,
        isWanted,
        options.silentMs,
      )
      if (snapshot === undefined || ending.signal.aborted) return
      await received?.receiver.abandon()
      received = snapshot
      const { term, mark } = snapshot.offer
      push({ kind: 'snapshot-received', from, term, mark })
    } catch (error) {
      link.close(asError(error))
      observer.event('raftSnapshotNotReceived', { from, reason: asError(error).message })
    } finally {
      transfers.delete(link)
    }
  }

  async function installReceived(mark: SnapshotMark): Promise<void> {
    const snapshot = received
    received = undefined
    // An older local snapshot must finish first, so that it cannot replace the newer one.
    await saving?.catch(() => {})
    if (snapshot?.offer.mark.index !== mark.index)
      throw new Error(`no snapshot at ${mark.index} came`)
    await snapshot.receiver.adopt()
    await storage.resetLog(mark)
    // Loading writes nothing and can take long, so votes do not wait for it.
    runtime.tasks.spawn('raft-snapshot-load', () =>
      loadInstalled(mark).catch((error: unknown) => {
        if (!ending.signal.aborted) options.failed(asError(error))
      }),
    )
  }

  async function loadInstalled(mark: SnapshotMark): Promise<void> {
    const stored = await storage.readSnapshot()
    if (stored?.mark.index !== mark.index) throw new Error(`no snapshot at ${mark.index} is stored`)
    const finish = await loadSnapshot(stored, machine, ending.signal)
    if (ending.signal.aborted) return
    finish()
    index = mark.index
    applier.reset(mark.index)
    options.replaced(mark)
    installing = false
    observer.event('raftSnapshotInstalled', { index: mark.index })
    push({ kind: 'installed', index: mark.index })
  }

  return {
    get index() {
      return index
    },
    saveIfDue,
    save,
    send,
    receive,
    install(mark) {
      installing = true
      options.writer.job(() => installReceived(mark))
    },
    stop() {
      ending.abort()
      for (const link of transfers) link.close(supersededError())
    },
  }
}

function supersededError(): Error {
  return new UnavailableError('the talk was given up')
}
