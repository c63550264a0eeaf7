/**
 * Idempotency keys: a request that arrives twice takes effect once, and both callers get the same response.
 */

import { CapabilityMissingError, outcomeOf, type Refusal } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireHandler,
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import type { Joined, Transaction } from '../../../core/ports/transaction.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import {
  type Arrived,
  type Codec,
  type IfConcrete,
  requireCodec,
} from '../../../core/values/codec.ts'
import { createSerializer, type Serializer } from '../../../core/values/serializer.ts'
import { computeFingerprint } from './fingerprint.ts'
import { claimLimit, type IdempotentAnswer, IdempotentKeys, keySpace } from './idempotent-keys.ts'
import type { KeyAttempt } from './key-attempt.ts'
import { decodeResponse, encodeProgress, isSameRequest, keyPrefixOf } from './key-record.ts'
import { limitAfterWork } from './limit-after-work.ts'
import { conversionOf, type KeyTimes, keyTimes } from './operation-keys.ts'
import { createResponseStore, type ResponseStore } from './response-store.ts'
import { createUnscopedReader } from './unscoped-keys.ts'

export interface IdempotencyOptions {
  /**
   * How long after an attempt's last heartbeat a retry may run the work again. Choose it above the longest pause that you
   * expect, because a paused process may still be working. 100 to 3_600_000.
   */
  readonly ttlMs: number
  /**
   * How long a response is kept. Choose it above the time for which clients retry. 1_000 to 100 years.
   * @defaultValue 86_400_000
   */
  readonly retainMs?: number
  /**
   * Replaces the default encoding, such as to keep your own classes.
   */
  readonly codec?: Codec
  /**
   * The database of the transactions that you pass to `keep`. Later attempts read the response there.
   * @defaultValue the node's `database`
   */
  readonly database?: Driver<'database'>
  /**
   * Declares that a refusal also proves that no attempt took effect, as when every effect commits with `keep`.
   * Otherwise a refusal that escapes from another call, or follows a failed attempt, has the outcome `unknown`.
   * @defaultValue false
   */
  readonly refusalIsFinal?: boolean
}

export interface IdempotentAttempt<Chosen = undefined> extends Required<Waiting> {
  /** Combines the name and the id. Pass it to other services as their idempotency key. */
  readonly id: string
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /** What an earlier attempt saved. `undefined`: this is the first, or it saved nothing. */
  readonly saved: unknown
  /**
   * Stores a checkpoint for the next attempt, at most 262_144 characters of JSON.
   * @throws `lease-lost` if another attempt has taken over. Stop the work.
   */
  save(progress: unknown): Promise<void>
  /**
   * Stores the response in the transaction of the effect, so the effect commits at most once, even across crashes. If an
   * earlier attempt has committed, this throws so that your transaction rolls back, and `run` returns the earlier response
   * as `replayed`. Call it last, and return its result.
   */
  keep<Tx extends Transaction, Response>(
    tx: Tx & IfConcrete<Response>,
    response: Response,
  ): Joined<Tx, Arrived<Response, Chosen>>
  /** In generic code, where the stored form of `Response` is not known. */
  keep<Tx extends Transaction, Response>(tx: Tx, response: Response): Joined<Tx, Response>
}

/**
 * At most one response is stored for an id, and every caller gets it. The work can run again after an error, a crash or a
 * pause longer than `ttlMs`, so pass `attempt.id` on or use `attempt.keep`.
 */
export interface Idempotency<Chosen = undefined> {
  /**
   * Runs the work, or returns the stored response of an earlier call. Without a codec the response goes through JSON, the
   * first time too. Refusals and errors about the request are stored and thrown again. After any other error the id is
   * free for a retry. An error from the work keeps its code, and has the outcome `unknown`.
   *
   * @param id the idempotency key that the client chose. 1 to 255 characters.
   * @param request is compared on a retry: the same id with a different request throws `id-reused`. JSON, or a `Map`,
   * `Set`, `FormData`, `URLSearchParams`, `Blob` or bytes.
   */
  run<Response>(
    id: string & IfConcrete<Response>,
    request: unknown,
    work: (attempt: IdempotentAttempt<Chosen>) => Promise<Response | Refusal>,
    options?: IdempotentRunOptions,
  ): Promise<IdempotentAnswer<Arrived<Response, Chosen>>>
  /** In generic code, where the stored form of `Response` is not known. */
  run<Response>(
    id: string,
    request: unknown,
    work: (attempt: IdempotentAttempt<Chosen>) => Promise<Response | Refusal>,
    options?: IdempotentRunOptions,
  ): Promise<IdempotentAnswer<Response>>
}

export interface IdempotentRunOptions extends Waiting {
  /**
   * How long to wait for the response of a concurrent call before returning `in-progress`. Above 0, it also
   * waits out an outage of the store, and fails if the store has not answered one second later. 0 to 600_000.
   * @defaultValue 0
   */
  readonly waitMs?: number
}

/** For the middleware. An option of `run`: what a retry must have in common with the first request, besides the request itself. */
export const requestScope: unique symbol = Symbol.for('holdfast.idempotency.scope')
/** For the middleware. An option of `run`: the progress of a new id, which its claim stores without another write. */
export const initialProgress: unique symbol = Symbol.for('holdfast.idempotency.progress')
/** For the middleware: where an idempotency reports unknown options. */
export const misuseContext: unique symbol = Symbol.for('holdfast.idempotency.context')
/** The middleware's method that says whether a call has claimed an id. */
export const hasId: unique symbol = Symbol.for('holdfast.idempotency.has')
/** The middleware's method of the type `FindUnscoped`. */
export const findUnscoped: unique symbol = Symbol.for('holdfast.idempotency.unscoped')

/** Finds what the same request has left under an id without a scope: see `unscoped-keys.ts`. */
export type FindUnscoped = (
  id: string,
  request: unknown,
  scope: string | undefined,
) => Promise<{ readonly response: unknown } | { readonly failedAttempts: number } | undefined>

const names = optionNames<IdempotencyOptions>(
  { ttlMs: true, retainMs: true, codec: true, database: true, refusalIsFinal: true },
  { holdMs: 'ttlMs', expiresAfterSeconds: 'retainMs' },
)
const runNames = optionNames<IdempotentRunOptions>(
  { waitMs: true, signal: true },
  { timeoutMs: 'waitMs' },
)

/**
 * Defines a scope of idempotency keys: a request that is retried with the same id gets the stored response of the first.
 * The work can run again after a crash, so pass `attempt.id` on or use `attempt.keep`.
 *
 * @example
 * const charges = idempotency(node, 'charge', { ttlMs: 10_000 })
 * const answer = await charges.run(order.id, order, (attempt) => charge(order, attempt.id))
 * if (answer.status !== 'in-progress') console.log(answer.response.receipt)
 */
export function idempotency(
  node: HoldfastNode,
  name: string,
  options: IdempotencyOptions & { readonly codec: Codec },
): Idempotency<Codec>
/** Defines a scope of idempotency keys. */
export function idempotency(
  node: HoldfastNode,
  name: string,
  options: IdempotencyOptions,
): Idempotency
export function idempotency(
  node: HoldfastNode,
  name: string,
  options: IdempotencyOptions,
): unknown {
  requireNode(node)
  requireText('name of the idempotency', name, 100)
  requireOptions(`options of the idempotency "${name}"`, options)
  requireInteger(`ttlMs of the idempotency "${name}"`, options?.ttlMs, 100, 3_600_000)
  checkOptionNames(node, `idempotency "${name}"`, options, names)
  const { retainMs = 86_400_000, refusalIsFinal = false, database, codec } = options
  requireBoolean(`refusalIsFinal of the idempotency "${name}"`, refusalIsFinal)
  requireCodec(`codec of the idempotency "${name}"`, codec)
  if (database !== undefined)
    requireFunction(`database.open of the idempotency "${name}"`, database?.open)
  requireInteger(`retainMs of the idempotency "${name}"`, retainMs, 1_000, 100 * 365 * 86_400_000)
  return node.part('idempotency', name, options, () => createIdempotency(node, name, options))
}

function createIdempotency(
  node: HoldfastNode,
  name: string,
  { ttlMs, retainMs = 86_400_000, codec, database, refusalIsFinal = false }: IdempotencyOptions,
): Part & {
  readonly run: unknown
  readonly [keyTimes]: KeyTimes
  readonly [hasId]: unknown
  readonly [findUnscoped]: FindUnscoped
  readonly [misuseContext]: MisuseContext
} {
  const { runtime, observer } = node
  const calls = trackCalls(node, `the idempotency "${name}"`)
  const lifecycle = createLifecycle(`the idempotency "${name}"`, {
    drain: calls.drain,
    async close(reason) {
      await keys?.abort(reason)
      await responses.close()
    },
  })
  const values = createSerializer(`a value of idempotency "${name}"`, codec)
  const runSubject = `run() of idempotency "${name}"`
  const subject = `the request of idempotency "${name}"`
  const keepMs = 2 * Math.max(retainMs, 2 * ttlMs)
  const responses: ResponseStore = createResponseStore({
    node,
    name,
    database,
    values,
    keepMs,
    ttlMs,
    signal: lifecycle.signal,
  })
  const prefix = keyPrefixOf(name)
  const keyOf = (id: string): string => prefix + id
  const conversion = conversionOf(node)
  let keys: IdempotentKeys | undefined

  async function open(): Promise<IdempotentKeys> {
    const records = await node.port('idempotency', keySpace)
    const { due, dueStepMs } = records.capabilities
    if (!due) {
      throw new CapabilityMissingError(
        `the idempotency "${name}" needs records with due times, to find work whose process has crashed; name another engine under \`idempotency\``,
      )
    }
    requireInteger(`ttlMs of the idempotency "${name}"`, ttlMs, dueStepMs, 3_600_000)
    keys ??= new IdempotentKeys(runtime, records, {
      name,
      observer,
      holdMs: ttlMs,
      retainMs,
      values,
      conversion,
      kept: responses,
      track: calls.run,
      refusalIsFinal,
    })
    return keys
  }

  async function run<Response>(
    id: string,
    request: unknown,
    work: (attempt: IdempotentAttempt) => Promise<Response | Refusal>,
    options?: IdempotentRunOptions & {
      readonly [requestScope]?: string
      readonly [initialProgress]?: unknown
    },
  ): Promise<IdempotentAnswer<Response>> {
    if (lifecycle.stopping.aborted) throw lifecycle.stopping.reason
    requireText('id', id, 255)
    requireHandler(`work of the idempotency "${name}"`, work)
    requireOptions('options', options)
    checkOptionNames(node, runSubject, options, runNames)
    const { waitMs = 0, signal } = options ?? {}
    requireInteger('waitMs', waitMs, 0, 600_000)
    // This covers the call until its first claim, which is tracked by itself.
    const end = calls.begin()
    try {
      const fingerprint = await computeFingerprint(request, {
        subject,
        scope: options?.[requestScope],
      })
      const opened = keys ?? (await limitCall(runtime, claimLimit(name, { waitMs, signal }), open))
      // Each call gets its own signal, because Node.js warns about many listeners on one.
      const stopSignal =
        waitMs === 0
          ? signal
          : anySignal(signal ? [lifecycle.stopping, signal] : [lifecycle.stopping])
      const key = keyOf(id)
      const saved = encodeProgress(key, options?.[initialProgress], values)
      const keyRequest = { ...fingerprint, saved, waitMs, signal: stopSignal }
      return limitAfterWork(runtime, { subject: runSubject, signal }, work, (watched) =>
        opened.run<Response>(key, keyRequest, (attempt) =>
          observer.span(`run ${name}`, { attributes: { name, id } }, () =>
            watched(toPublicAttempt(key, attempt, responses, values)),
          ),
        ),
      )
    } finally {
      end()
    }
  }

  const readUnscoped = createUnscopedReader(node, { prefix, retainMs })
  const findUnscopedKey: FindUnscoped = async (id, request, scope) => {
    const record = await readUnscoped(keyOf(id))
    if (record === undefined) return undefined
    const fingerprint = await computeFingerprint(request, { subject, scope })
    if (!isSameRequest(fingerprint, record)) return undefined
    if (record.answer !== undefined) return { response: decodeResponse(record.answer, values) }
    // With `exact` it is a copy, whose attempts the scoped key has counted too.
    return record.exact === undefined ? { failedAttempts: record.attempts } : undefined
  }

  return {
    ...lifecycle.running,
    run,
    async start() {
      await open()
      await conversion().catch((error: unknown) => {
        // After an outage, the first claim tries again, and reports a failure.
        if (outcomeOf(error) === 'invalid') throw error
      })
    },
    [keyTimes]: { ttlMs, retainMs },
    [hasId]: async (id: string) => (await open()).has(keyOf(id)),
    [findUnscoped]: findUnscopedKey,
    [misuseContext]: node,
  }
}

/** The signal is created lazily, because most work never reads it. */
function toPublicAttempt(
  id: string,
  attempt: KeyAttempt,
  responses: ResponseStore,
  values: Serializer,
): IdempotentAttempt {
  return {
    id: attempt.record.attemptId ?? id,
    attempt: attempt.record.attempts,
    saved: values.decode(values.requireReadable(attempt.record.saved)),
    save: (progress) => attempt.save(progress),
    keep: <Tx extends Transaction, Response>(tx: Tx, response: Response) =>
      responses.keep(tx, id, attempt, response),
    get signal() {
      return attempt.signal
    },
  }
}
