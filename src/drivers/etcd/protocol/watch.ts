/**
 * Watches of etcd: the changes of some keys from a revision on. A stream that breaks is taken up after the last revision
 * seen, at another server if there is one.
 */
import { isHoldfastError, UnavailableError } from '../../../errors.ts'
import { answerWithinMs, type Failover } from './failover.ts'
import type { StreamLine } from './gateway.ts'
import { refusalOf } from './refusals.ts'
import {
  type KeyRange,
  type KeyValue,
  type KeyValueJson,
  keyValueOf,
  rangeJson,
} from './transaction.ts'

export interface WatchStart {
  /** The first revision whose changes are of interest: one more than that of the last answer. */
  readonly revision: bigint
  /** Only these. Default: both. */
  readonly only?: 'deletions' | 'writes'
}

/** What has become of the keys that changed, each once. */
export interface EtcdChanges {
  readonly revision: bigint
  readonly put: readonly KeyValue[]
  readonly deleted: readonly string[]
}

interface Watched {
  readonly keys: KeyRange
  readonly from: WatchStart
  readonly signal: AbortSignal
}

interface WatchLine {
  readonly header?: { readonly revision?: string }
  readonly created?: boolean
  readonly canceled?: boolean
  readonly compact_revision?: string
  readonly cancel_reason?: string
  readonly events?: readonly { readonly type?: 'DELETE'; readonly kv: KeyValueJson }[]
}

export async function* watchChanges(
  failover: Failover,
  { keys, from, signal }: Watched,
): AsyncGenerator<EtcdChanges, void> {
  let next = from.revision
  for (let failures = 0; !signal.aborted && !failover.isClosed(); ) {
    const { server, moves } = failover.present()
    const stream = new AbortController()
    const abort = (): void => stream.abort()
    signal.addEventListener('abort', abort, { once: true })
    const ended = failover.streaming(abort)
    try {
      const token = await failover.token()
      const body = { create_request: requestOf(keys, next, from) }
      const question = { server, method: 'watch', body, token, timeoutMs: answerWithinMs }
      for await (const line of failover.gateway.stream(question, stream.signal)) {
        failures = 0
        const changes = changesOf(line)
        if (changes === undefined) continue
        next = changes.revision + 1n
        yield changes
      }
      if (!stream.signal.aborted) throw new UnavailableError(`etcd at ${server.host} ended a watch`)
    } catch (error) {
      failures += 1
      const isPassing = isHoldfastError(error) && error.outcome !== 'invalid'
      if (!isPassing || error instanceof HistoryGoneError) throw error
      if (failures > failover.serversCount) throw error
      failover.moveFrom(moves)
    } finally {
      signal.removeEventListener('abort', abort)
      ended()
      abort()
    }
  }
}

function requestOf(keys: KeyRange, revision: bigint, { only }: WatchStart): object {
  const filters = only && { filters: [only === 'deletions' ? 'NOPUT' : 'NODELETE'] }
  return { ...rangeJson(keys), start_revision: String(revision), ...filters }
}

/** @returns `undefined` for a line that only says that the watch stands. */
function changesOf({ result, error }: StreamLine): EtcdChanges | undefined {
  if (error) throw refusalOf(error.grpc_code, error.message ?? 'the watch failed').error
  const { header, canceled, compact_revision, cancel_reason, events = [] } = result as WatchLine
  if (compact_revision !== undefined) throw new HistoryGoneError(compact_revision)
  if (canceled) throw refusalOf(undefined, cancel_reason ?? 'the watch was cancelled').error
  if (events.length === 0) return undefined
  // A key can come twice in one line: the last event counts.
  const last = [...new Map(events.map((event) => [event.kv.key, event])).values()]
  return {
    revision: BigInt(events.at(-1)?.kv.mod_revision ?? header?.revision ?? 0),
    put: last.filter(({ type }) => type !== 'DELETE').map(({ kv }) => keyValueOf(kv)),
    deleted: last.filter(({ type }) => type === 'DELETE').map(({ kv }) => keyValueOf(kv).key),
  }
}

/** Those changes were compacted away: read what is there, and watch from that revision on. */
export class HistoryGoneError extends UnavailableError {
  constructor(revision: string) {
    super(`etcd no longer keeps the changes before revision ${revision}`, { details: { revision } })
  }
}
