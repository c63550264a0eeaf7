/**
 * A client's connection to a cluster. It finds the current leader and retries unanswered requests. A retried command keeps its
 * session and sequence number, so the cluster executes it once and returns the same result.
 *
 * The caller sees an unknown outcome only if the call times out, or its session expires, after a command may have been sent.
 */
import {
  ClosedError,
  isHoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../core/errors/errors.ts'
import { exponentialMs, withJitterMs } from '../../core/runtime/backoff.ts'
import { sharedAbortController } from '../../core/runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { createSequencer } from './command-session.ts'
import type { Link, LinkSubscriber } from './connection/client-connection.ts'
import { memberDirectory } from './connection/member-directory.ts'
import { type CommandReply, unwrapReply } from './state-machine/command.ts'
import { readCalls } from './state-machine/keyspace.ts'

export interface ClusterLinkOptions {
  /** `host:port` of members; not all need be named, and not all need be alive. */
  readonly members: readonly string[]
  readonly clusterId?: string | undefined
  readonly namespace: string
  /** How long a call is retried. */
  readonly callTimeoutMs: number
  readonly connectTimeoutMs: number
  readonly answerTimeoutMs: number
  /** Which member serves reads and watches: the leader, or whichever one is connected. */
  readonly readFrom: 'leader' | 'any'
}

const backoff = { baseMs: 20, capMs: 400 } as const

export function clusterLink(runtime: Runtime, options: ClusterLinkOptions): Link {
  const { namespace, connectTimeoutMs, answerTimeoutMs } = options
  const { clock, timers, random } = runtime
  const stopped = sharedAbortController()
  const directory = memberDirectory(runtime, options)
  const linkOptions = {
    namespace,
    connectTimeoutMs,
    answerTimeoutMs,
    handshakeTimeoutMs: answerTimeoutMs,
  }
  const toLeader = directory.link({ ...linkOptions, followsLeader: true })
  const here = options.readFrom === 'any'
  const toReader = here ? directory.link({ ...linkOptions, followsLeader: false }) : toLeader
  const numbers = createSequencer(openSession)

  /**
   * Retries transient failures.
   * @throws The last failure once `untilMs` has passed.
   */
  async function retryUntil<Result>(
    untilMs: number,
    send: () => Promise<Result>,
    onFailure: (error: Error) => void = () => {},
  ): Promise<Result> {
    for (let failures = 1; ; failures++) {
      try {
        return await send()
      } catch (error) {
        if (!isHoldfastError(error) || !isTransient(error)) throw error
        onFailure(error)
        directory.redirect(error)
        const delayMs = exponentialMs(backoff, failures)
        if (clock.monotonicMs() + delayMs >= untilMs) throw error
        await backOff(delayMs)
      }
    }
  }

  async function backOff(ms: number): Promise<void> {
    try {
      await sleep(timers, withJitterMs(ms, 0.5, random, 'cluster-retry'), {
        signal: stopped.signal,
      })
    } catch {
      throw new ClosedError('the connection to the cluster is closed')
    }
  }

  async function openSession(): Promise<string> {
    const untilMs = clock.monotonicMs() + options.callTimeoutMs
    const request = { call: 'sessions.open', with: [] }
    try {
      const reply = await retryUntil(untilMs, () => toLeader.call<CommandReply>('write', request))
      const id = unwrapReply(reply)
      if (typeof id === 'string') return id
    } catch (error) {
      // An unused session expires, so the caller's operation had no effect.
      if (outcomeOf(error) !== 'unknown') throw error
      throw new UnavailableError('no leader answered', { cause: error })
    }
    throw new LimitExceededError('the cluster has reached its limit of client sessions')
  }

  /**
   * Sends a command under a session and a number, which all its retries share. If the cluster refuses the number, as
   * after the session has expired, the command gets a new one, but only if no earlier attempt can have been executed.
   */
  async function write(call: string, values: readonly unknown[]): Promise<unknown> {
    const untilMs = clock.monotonicMs() + options.callTimeoutMs
    for (;;) {
      const number = await numbers.take()
      let unknownOutcome: Error | undefined
      try {
        const reply = await retryUntil(
          untilMs,
          () => {
            const numbered = { call, with: values, number: number.toWire() }
            return toLeader.call<CommandReply>('write', numbered)
          },
          (error) => {
            if (outcomeOf(error) === 'unknown') unknownOutcome = error
          },
        ).catch((error: unknown) => {
          // An error describes only the last attempt. An earlier attempt with an unknown outcome may still have taken effect.
          throw unknownOutcome === undefined ? error : outcomeUnknownError(call, unknownOutcome)
        })
        if (!('refused' in reply)) return unwrapReply(reply)
        numbers.forget(number.session)
        if (unknownOutcome !== undefined) throw outcomeUnknownError(call, unknownOutcome)
        if (reply.refused === 'too-many-open') {
          throw new LimitExceededError('this client has too many commands in flight')
        }
        // No attempt was executed, so it is safe to retry in a new session.
        if (clock.monotonicMs() >= untilMs)
          throw new UnavailableError('the client session has expired')
      } finally {
        number.done()
      }
    }
  }

  async function read(call: string, values: readonly unknown[]): Promise<unknown> {
    const untilMs = clock.monotonicMs() + options.callTimeoutMs
    const request = { call, with: values, here }
    try {
      return await retryUntil(untilMs, () => toReader.call('read', request))
    } catch (error) {
      // A read has no effect, so its outcome is never unknown.
      if (outcomeOf(error) !== 'unknown') throw error
      throw new UnavailableError(`"${call}" was not answered`, { cause: error })
    }
  }

  return {
    async call<Result>(method: string, ...values: readonly unknown[]): Promise<Result> {
      if (stopped.signal.aborted) throw new ClosedError('the connection to the cluster is closed')
      const send = Object.hasOwn(readCalls, method) ? read : write
      return (await send(method, values)) as Result
    },
    follow(method, values, follower: LinkSubscriber) {
      const request = { call: method, with: values, here }
      return toReader.follow('watch', [request], {
        news: follower.news,
        over(reason) {
          directory.redirect(reason)
          follower.over(reason)
        },
      })
    },
    close() {
      stopped.abort()
      toLeader.close()
      toReader.close()
    },
    get closed() {
      return stopped.signal.aborted
    },
  }
}

/** Whether a retry, possibly at another member, may succeed. */
export function isTransient(error: Error & { readonly code: string }): boolean {
  return ['unavailable', 'outcome-unknown', 'busy'].includes(error.code)
}

function outcomeUnknownError(call: string, cause: Error): OutcomeUnknownError {
  return new OutcomeUnknownError(
    `"${call}" was sent, but no member confirmed it; it may have taken effect`,
    {
      cause,
    },
  )
}
