/**
 * Errors of etcd, sorted by outcome. The codes are those of gRPC. One code covers both "there is no leader" and "it may have
 * been applied", so the messages are read too.
 */
import {
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  LeaseLostError,
  LimitExceededError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../../core/errors/errors.ts'

export interface EtcdFailure {
  readonly error: HoldfastError
  /** Whether another server may succeed. */
  readonly elsewhere?: boolean
  /** The token may have expired, so the client should log in and retry. */
  readonly login?: boolean
  /** The JSON gateway did not take the request, but gRPC may. */
  readonly needsGrpc?: boolean
  /** No reply of etcd arrived. */
  readonly isLost?: 'silence' | 'failure'
}

/** The database has reached its quota. See `quota.ts` for the outcome of a transaction. */
export class NoSpaceError extends LimitExceededError {}

const shownCharsMax = 300

export function classifyGrpcError(code: number | undefined, message: string): EtcdFailure {
  const reason = message.slice(0, shownCharsMax).replace(/^rpc error: .*?desc = /, '')
  const summary = `etcd refused: ${reason.replace('etcdserver: ', '')}`
  if (/user name is empty/.test(reason)) {
    const advice = 'authentication is enabled, so give a user and a password'
    return { error: new ConfigurationError(`${summary}; ${advice}`), login: true }
  }
  if (code === 16 || /invalid auth token|auth store is old/.test(reason)) {
    return { error: new UnavailableError(summary), login: true }
  }
  if (/no leader|not supported for learner/.test(reason)) {
    return { error: new UnavailableError(summary), elsewhere: true }
  }
  if (code === 7 || /permission denied/.test(reason)) {
    const advice =
      'the user needs readwrite on these keys; those of Holdfast start with "holdfast/LENGTH:NAMESPACE:", such as "holdfast/4:shop:"'
    return { error: new ConfigurationError(`${summary}; ${advice}`) }
  }
  if (/not enabled|authentication failed/.test(reason)) {
    return { error: new ConfigurationError(summary) }
  }
  if (/database space exceeded/.test(reason)) {
    const advice =
      'compact and defragment it, disarm the NOSPACE alarm, and set auto-compaction-retention'
    return { error: new NoSpaceError(`${summary} (quota-backend-bytes); ${advice}`) }
  }
  if (/request is too large|received message larger than max/.test(reason)) {
    return { error: new InvalidArgumentError(`${summary} (its setting max-request-bytes)`) }
  }
  if (code === 3 || /too large lease TTL/.test(reason)) {
    return { error: new InvalidArgumentError(summary) }
  }
  if (code === 5 && /lease/.test(reason)) return { error: new LeaseLostError(summary) }
  if (code === 8 && /too many requests/.test(reason)) return { error: new StoreBusyError(summary) }
  if (code === 5 || code === 11 || code === 12) return { error: new UnavailableError(summary) }
  return { error: new OutcomeUnknownError(summary), elsewhere: true }
}

/** For a response without a gRPC status: from etcd's HTTP server, or from a proxy. */
export function classifyHttpError(status: number, body: string): EtcdFailure {
  const text = body
    .slice(0, shownCharsMax)
    .replaceAll(/[\s\p{Cc}]+/gu, ' ')
    .trim()
  const summary = `etcd or its proxy answered with HTTP ${status}${text && ` "${text}"`}`
  if (status === 404 || status === 415) {
    const advice = 'expected the client URL of etcd, with enable-grpc-gateway'
    return { error: new ConfigurationError(`${summary}; ${advice}`), needsGrpc: true }
  }
  if (status === 400 && /CommonName/.test(text)) {
    return { error: new ConfigurationError(summary), needsGrpc: true }
  }
  if (status === 413)
    return { error: new InvalidArgumentError(`${summary}: the request is too large`) }
  if (status === 429) return { error: new StoreBusyError(summary) }
  if (status === 408) return { error: new UnavailableError(summary), elsewhere: true }
  if (status >= 300 && status < 500) return { error: new ConfigurationError(summary) }
  // A proxy may have passed the request on before it gave up.
  return { error: new OutcomeUnknownError(summary), elsewhere: true }
}
