/**
 * A picker is the running state of a balancer. It is given the list of endpoints, chooses one for each call, and is told how
 * each call ended.
 */
import type { Endpoint } from '../endpoint.ts'

export type EndpointFilter = (endpoint: Endpoint) => boolean

export interface Picker {
  /** The name of the algorithm: `round-robin`. */
  readonly name: string
  /** Takes the new list. State of endpoints that stay (same `id`) is kept. */
  update(endpoints: readonly Endpoint[]): void
  /**
   * @param exclude ids already tried by this call: chosen again only if nothing else is left.
   * @param key what the call belongs to, for algorithms that keep equal keys together.
   * @param lacking ids that do not serve the procedure. A picker with several groups of endpoints then tries the others.
   * @param prefers the option `prefer`. The endpoint pool applies it, so a balancer need not.
   * @returns `undefined` if no endpoint has weight.
   */
  pick(
    exclude?: ReadonlySet<string>,
    key?: string,
    lacking?: ReadonlySet<string>,
    prefers?: EndpointFilter,
  ): Choice | undefined
}

/** `failed` is for failures of the endpoint: unreachable, broken, too late. `cancelled`: nothing is known about it. */
export type CallResult = 'succeeded' | 'failed' | 'cancelled'

/** Causes that balancers or rollouts take into account. */
export const causes = {
  /** HTTP 4xx, or such a gRPC status. */
  rejected: 'rejected',
  /** HTTP 429, `RESOURCE_EXHAUSTED`, or an RPC that was shed. */
  overloaded: 'overloaded',
  /** A client that sends no deadline has stopped waiting. */
  abandoned: 'abandoned',
  /** With `failed`: the caller left a body that had been silent for long. */
  stalled: 'the response body stalled',
} as const

export interface Choice {
  readonly endpoint: Endpoint
  /**
   * Must be called once when the call is over, however it ended; calls after the first are ignored. A refusal by the
   * application says that the endpoint works: `succeeded`.
   * @param isError an answer such as HTTP 501, which counts against a release though the endpoint works.
   * @param cause of a failure, for the console. With `succeeded` it marks a refusal, whose latency is no measure for others.
   */
  finish(result: CallResult, tookMs: number, isError?: boolean, cause?: string): void
  /** A good response has begun, and may go on for long. */
  readonly responded?: (() => void) | undefined
  /** Only during a rollout. */
  readonly release?: {
    readonly isCanary: boolean
    /** Counts the call before `finish`, such as a stream that has opened and may never end. */
    count?(tookMs: number): void
    /** Counts a call that has `succeeded` as an error of its release after all, such as a stream that broke. */
    blame(): void
    /** Before `finish`: the caller left without an answer, and without saying that it timed out. */
    cancelled?(): void
    /** Before `finish`: it has failed only in that a hedged attempt has answered first. */
    overtaken?(): void
    /** Before `finish`: the endpoint could not be reached, or said that it is unavailable. */
    unavailable?(): void
    /** It is due for a hedged attempt, but no other endpoint can take one. */
    unhedged?(): void
    /** The caller left while it waited for the rest of a response that should have an end. */
    abandoned?(): void
    /** Leaves it out of the measurements. Retries are mostly calls that are slow or fail everywhere, so they are no fair sample. */
    skip?(): void
  }
}
