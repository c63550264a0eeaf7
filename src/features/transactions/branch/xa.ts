/**
 * Serves XA in the service's own database. The name of a prepared transaction follows from the request, so any replica can
 * finish it, also after a restart. Only a request ends one; the service never decides.
 */

import { hasErrorCode } from '../../../core/errors/client-error.ts'
import {
  CapabilityMissingError,
  isRefusal,
  refuse,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import { throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import type {
  Branch,
  BranchDatabase,
  BranchId,
  BranchOutcome,
  BranchStore,
} from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { deriveGid, toBranchId } from '../../../core/primitives/remote-branch/ids.ts'
import { requireNoPooler } from '../../../core/primitives/remote-branch/pooler.ts'
import type { BranchResponse } from '../../../core/primitives/remote-branch/types.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { statementRunner } from '../../../core/sql/join/statement-runner.ts'
import { canonicalJson } from '../../../core/values/canonical-json.ts'
import { toWireValue } from '../remote/wire.ts'
import { databaseIdOf } from '../two-phase-commit/resources.ts'
import { hasMoved } from '../two-phase-commit/termination.ts'
import { createJoins, registerBranch } from './joins.ts'
import { missingBranchError, stateResponse } from './responses.ts'
import type { AnyOptions, BranchExecutor, ReceivedCall } from './types.ts'

const done = { status: 'done', result: undefined } as const
/** MariaDB frees a prepared branch only by closing its connection, so the connection waits this long for the decision. */
const holdMs = 250
/** For the server to close a connection that the store has evicted. */
const evictMs = 50
const scanEveryMs = 30_000
/** Coordinators keep their records in the same table for this long. */
const retainMinMs = 30 * 86_400_000

interface HeldBranch {
  readonly branch: Branch<unknown>
  ending?: Promise<void>
}

export function xaExecutor(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  retainMs: number,
  stopped: AbortSignal,
): BranchExecutor {
  const { runtime } = node
  const { database } = options
  const store = openStore(node, name, database as Partial<BranchDatabase<unknown>>)
  const prefix = `hb-${deriveGid(node.namespace, name).slice(0, 16)}-`
  /** The prepared branches that still have their connection (see `holdMs`), by key. */
  const held = new Map<string, HeldBranch>()
  /**
   * The identity of the database. The coordinator sends it back with the decision, which shows if the service has moved
   * since.
   */
  let databaseId: string | undefined
  stopped.addEventListener('abort', () => {
    for (const { branch, ending } of held.values()) if (!ending) branch.abandon()
  })

  /** MySQL rejects a second `XA START` of one id. Postgres needs a lock, which a prepared transaction keeps. */
  async function isDuplicate({ tx }: Branch<unknown>, { key }: BranchId): Promise<boolean> {
    if (database.dialect !== 'postgres') return false
    const text = `SELECT 1 WHERE pg_try_advisory_xact_lock(${BigInt(`0x${deriveGid(key).slice(0, 15)}`)})`
    return (await statementRunner(tx).run({ text, values: [] })).rows.length === 0
  }

  async function work(branch: Branch<unknown>, received: ReceivedCall): Promise<unknown> {
    const { call, context, input, ownUrl } = received
    if (ownUrl !== undefined)
      await registerBranch(node, received, { url: ownUrl, branch_id: call.branchId })
    const joins = createJoins(node, received)
    const result = throwIfRefusal(
      await options.prepare?.(input.read(), { ...context, tx: branch.tx, join: joins.begin() }),
    )
    checkResponse(result)
    joins.end()
    await joins.done()
    const subject = `result of branch "${name}"`
    return JSON.parse(canonicalJson(subject, toWireValue(subject, result), 65_536)) ?? undefined
  }

  /**
   * The first phase. A repeated request is answered from the prepared transaction, or from the marker that its end has
   * left.
   */
  async function prepare(id: BranchId, received: ReceivedCall): Promise<BranchResponse> {
    const { signal } = received.context
    const prepared = await store.prepared()
    if (prepared.some(({ key }) => key === id.key)) return done
    // The marker is read second, because it appears when the branch stops being prepared.
    const state = await store.read?.(id.key)
    if (state === 'committed') return done
    if (state !== undefined) throw refuse(`"${received.context.id}" is ${state}`)
    received.input.read() // throws if the schema has rejected it
    const branch = await store
      .begin(id, mayBlockOthers(received, prepared), received.call.timeoutMs)
      .catch((error: unknown) => {
        // MySQL's XAER_DUPID: a duplicate of this request is running.
        if (!hasErrorCode(error, /^1440$/)) throw error
      })
    if (branch === undefined) return { status: 'ongoing' }
    signal.addEventListener('abort', branch.abandon)
    try {
      if (signal.aborted || (await isDuplicate(branch, id))) {
        await branch.finish('rolled-back')
        return { status: 'ongoing' }
      }
      const result = await work(branch, received)
      await branch.prepare()
      if (branch.detach === undefined) hold(id, branch)
      else await branch.detach()
      return { status: 'done', result }
    } catch (error) {
      if (!isRefusal(error)) {
        branch.abandon()
        throw error
      }
      await branch.finish('rolled-back').catch(branch.abandon)
      // The marker keeps a late duplicate from preparing.
      if ((await store.note(id.key, 'rolled-back')) === 'committed') return done
      throw error
    } finally {
      signal.removeEventListener('abort', branch.abandon)
    }
  }

  function hold({ key }: BranchId, branch: Branch<unknown>): void {
    const entry: HeldBranch = { branch }
    held.set(key, entry)
    runtime.timers.schedule(holdMs, () => {
      if (entry.ending) return
      held.delete(key)
      branch.abandon()
    })
  }

  /** The second phase. @returns how the branch has really ended, which may differ from `outcome`. */
  async function finish(id: BranchId, outcome: BranchOutcome): Promise<BranchOutcome> {
    const entry = held.get(id.key)
    // The store would close the connection on which a duplicate of this request is ending the branch.
    if (entry?.ending) await entry.ending
    else if (entry) {
      entry.ending = entry.branch.finish(outcome).finally(() => {
        held.delete(id.key)
        entry.branch.abandon()
      })
      await entry.ending
      // A commit includes its marker. After a rollback, the store has yet to write one.
      if (outcome === 'committed') return outcome
    }
    return store.finish(id, outcome).catch(async (error: unknown) => {
      if (!(error instanceof StoreBusyError)) throw error
      await sleep(runtime.timers, evictMs)
      return store.finish(id, outcome)
    })
  }

  async function readState({ key }: BranchId): Promise<BranchResponse> {
    // In this order, because a branch that ends meanwhile leaves its marker.
    if ((await store.prepared()).some((id) => id.key === key)) return stateResponse('applied')
    return stateResponse((await store.read?.(key)) === 'committed' ? 'confirmed' : 'new')
  }

  async function respond(id: BranchId, received: ReceivedCall): Promise<BranchResponse> {
    const { call, context } = received
    if (call.operation === 'action') {
      const response = await prepare(id, received)
      return response.status === 'done' && databaseId ? { ...response, databaseId } : response
    }
    if (call.asksState) return readState(id)
    // The lack of a marker alone proves nothing, because a rollback can crash before it has written one.
    if (call.databaseId !== databaseId && (await hasMoved(call, store, id.key)))
      throw missingBranchError(context.id)
    const requested = call.operation === 'commit' ? 'committed' : 'rolled-back'
    const outcome = await finish(id, requested)
    if (outcome !== requested) throw refuse(`"${context.id}" is ${outcome}`)
    return done
  }

  return {
    async start() {
      await store.check()
      await requireNoPooler(`branch "${name}"`, store)
      databaseId = await databaseIdOf(store)
      const outage = trackOutage(node, { task: `scan of branch "${name}"`, signal: stopped })
      const backoff = { baseMs: 1_000, capMs: scanEveryMs }
      const loop = { outage, signal: stopped, backoff, stream: 'branch-scan', background: true }
      const scan = createScan(node, name, store, prefix, Math.max(retainMs, retainMinMs))
      async function scanAndIdentify(): Promise<number> {
        const pauseMs = await scan()
        databaseId = await databaseIdOf(store) // a failover can change it
        return pauseMs
      }
      runtime.tasks.spawn('branch-scan', () => repeatUntilStopped(runtime, loop, scanAndIdentify))
    },
    async execute(received) {
      const { context } = received
      context.signal.throwIfAborted()
      const id = {
        key: prefix + deriveGid(context.id),
        label: toLabel(context.id),
      }
      return untilAborted(respond(id, received), context.signal)
    },
  }
}

const toLabel = (id: string): string => id.replace(/[^\w-]/g, '.').slice(0, 64)

/** Whether its transaction has a prepared branch in this database, or a running handler has joined it. */
function mayBlockOthers({ call }: ReceivedCall, prepared: readonly BranchId[]): boolean {
  const prefix = toLabel(`${call.gid}/`)
  const isJoined = call.branchId.length > toBranchId(0).length
  return isJoined || prepared.some(({ label }) => label.startsWith(prefix))
}

function openStore(
  node: HoldfastNode,
  name: string,
  database: Partial<BranchDatabase<unknown>>,
): BranchStore<unknown> {
  const store = database.branches?.(node.runtime)
  if (store?.prepares) return store
  throw new CapabilityMissingError(
    `the database of branch "${name}" cannot prepare a transaction; expected postgres(pool), mysql(pool) or mariadb(pool), or use try, confirm and cancel`,
  )
}

/** Reports the branches that two scans in a row have seen, and deletes old markers. */
export function createScan(
  { runtime: { clock }, observer }: HoldfastNode,
  name: string,
  store: Pick<BranchStore<unknown>, 'prepared' | 'forget'>,
  prefix: string,
  retainMs: number,
): () => Promise<number> {
  let firstSeen: ReadonlyMap<string, number> | undefined
  return async () => {
    const prepared = await store.prepared()
    const nowMs = clock.monotonicMs()
    const before = firstSeen
    firstSeen = new Map(prepared.map(({ key }) => [key, before?.get(key) ?? nowMs]))
    const old = prepared.filter(({ key }) => before?.has(key))
    let oldestMs = 0
    for (const { key, label } of old.filter((id) => id.key.startsWith(prefix))) {
      const ageMs = Math.round(nowMs - (firstSeen.get(key) ?? nowMs))
      oldestMs = Math.max(oldestMs, ageMs)
      observer.event('branchStillPrepared', { name, branch: `${key}:${label}`, ageMs })
    }
    observer.measure('inDoubtAgeMs', oldestMs, { name })
    // An old branch may still need its records.
    if (before !== undefined && old.length === 0) await store.forget(clock.wallMs() - retainMs)
    return scanEveryMs
  }
}
