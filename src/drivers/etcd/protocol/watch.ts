/**
 * Watches of etcd: the changes of some keys from a revision on. A stream that breaks is taken up after the last revision
 * seen, at another server if there is one.
 */
import { isHoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { classifyGrpcError, type EtcdFailure } from './errors.ts'
import { type Failover, responseTimeoutMs } from './failover.ts'
import {
  type KeyRange,
  type KeyValue,
  type KeyValueJson,
  parseKeyValue,
  rangeJson,
  readReply,
} from './transaction.ts'
import type { Reply } from './transport.ts'

export interface WatchStart {
  /** The first revision whose changes are of interest: one more than that of the last answer. */
  readonly revision: bigint
  /**
   * Limits the watch to one kind of change.
   * @defaultValue both kinds
   */
  readonly only?: 'deletions' | 'writes'
}

/** The final state of each key that changed. */
export interface EtcdChanges {
  readonly revision: bigint
  readonly put: readonly KeyValue[]
  readonly deleted: readonly string[]
}

interface WatchOptions {
  readonly keys: KeyRange
  readonly from: WatchStart
  readonly signal: AbortSignal
  readonly outage: Outage
}

interface WatchResponse {
  readonly header?: { readonly revision?: string }
  readonly created?: boolean
  readonly canceled?: boolean
  readonly compact_revision?: string
  readonly cancel_reason?: string
  readonly events?: readonly { readonly type?: 'DELETE'; readonly kv: KeyValueJson }[]
}

export async function* watchChanges(
  failover: Failover,
  { keys, from, signal, outage }: WatchOptions,
): AsyncGenerator<EtcdChanges, void> {
  let next = from.revision
  let hasLoggedInAgain = false
  for (let failures = 0; !signal.aborted && !failover.isClosed();) {
    const { server, moves } = failover.current()
    const stream = new AbortController()
    const abort = (): void => stream.abort()
    signal.addEventListener('abort', abort, { once: true })
    const untrack = failover.trackStream(abort)
    let token: string | undefined
    let failure: EtcdFailure | undefined
    try {
      token = await failover.token()
      const body = { create_request: toWatchRequest(keys, next, from) }
      const request = {
        server,
        method: 'watch',
        body,
        token,
        timeoutMs: responseTimeoutMs,
      } as const
      for await (const reply of failover.gateway.stream(request, stream.signal)) {
        failure = findFailure(reply)
        if (failure !== undefined) throw failure.error
        failures = 0
        hasLoggedInAgain = false
        outage.recovered()
        const changes = 'json' in reply ? readReply(parseChanges, reply.json) : undefined
        if (changes === undefined) continue
        next = changes.revision + 1n
        yield changes
      }
      if (!stream.signal.aborted) throw new UnavailableError(`etcd at ${server.host} ended a watch`)
    } catch (error) {
      if (error instanceof HistoryGoneError) throw error
      // etcd 3.4 cancels a watch with an expired token as "permission denied".
      const needsLogin = failure?.login || failure?.error.code === 'configuration'
      if (needsLogin && !hasLoggedInAgain) {
        hasLoggedInAgain = true
        failover.forgetToken(token)
        continue
      }
      failures += 1
      const isTransient = isHoldfastError(error) && error.outcome !== 'invalid'
      if (!isTransient || failures > failover.serversCount) {
        if (!signal.aborted) outage.failed(error)
        throw error
      }
      failover.moveFrom(moves)
    } finally {
      signal.removeEventListener('abort', abort)
      untrack()
      abort()
    }
  }
}

function toWatchRequest(keys: KeyRange, revision: bigint, { only }: WatchStart): object {
  const filters = only && { filters: [only === 'deletions' ? 'NOPUT' : 'NODELETE'] }
  return { ...rangeJson(keys), start_revision: String(revision), ...filters }
}

function findFailure(reply: Reply): EtcdFailure | undefined {
  if (!('json' in reply)) return reply
  const { canceled, compact_revision = '0', cancel_reason } = reply.json as WatchResponse
  if (compact_revision !== '0') return { error: new HistoryGoneError(compact_revision) }
  return canceled
    ? classifyGrpcError(undefined, `${cancel_reason ?? 'the watch was cancelled'}`)
    : undefined
}

/** @returns `undefined` for a message that only confirms the watch. */
function parseChanges({ header, events = [] }: WatchResponse): EtcdChanges | undefined {
  if (events.length === 0) return undefined
  // A key can come twice in one line: the last event counts.
  const last = [...new Map(events.map((event) => [event.kv.key, event])).values()]
  return {
    revision: BigInt(events.at(-1)?.kv.mod_revision ?? header?.revision ?? 0),
    put: last.filter(({ type }) => type !== 'DELETE').map(({ kv }) => parseKeyValue(kv)),
    deleted: last.filter(({ type }) => type === 'DELETE').map(({ kv }) => parseKeyValue(kv).key),
  }
}

/** Those changes were compacted away: read what is there, and watch from that revision on. */
export class HistoryGoneError extends UnavailableError {
  constructor(revision: string) {
    super(`etcd no longer keeps the changes before revision ${revision}`, { details: { revision } })
  }
}
