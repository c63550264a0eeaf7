/**
 * Compare-and-set writes that are safe to retry. A write names the version that it replaces, so at most one of its attempts
 * succeeds. If a retry conflicts after an unknown outcome, the stored stamp shows whether the earlier attempt succeeded.
 */
import { isHoldfastError, OutcomeUnknownError, outcomeOf } from '../../errors/errors.ts'
import type { RecordStore, RecordWrite } from '../../ports/record-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { type DecisionDocument, decodeDocument, encodeDocument } from './decision-document.ts'

/** The number of attempts for a read or write before its error reaches the caller. */
const attemptsMax = 6
const backoff = { baseMs: 40, capMs: 1_000 }

export interface DecisionContext {
  readonly runtime: Runtime
  readonly records: RecordStore
}

/** All kinds of decisions share one space, so that one poll finds everything that is due. */
export const decisionSpace: string = 'decision'

export type WriteOptions = Pick<RecordWrite, 'dueInMs' | 'expiresInMs' | 'wakes'>

export interface WriteResult {
  readonly version: bigint
  /** The stored document. After an unknown outcome, it may include requests that were added since. */
  readonly document: DecisionDocument
}

/**
 * @returns `undefined` on a version conflict.
 * @throws {OutcomeUnknownError} no attempt got a response. Read the record later.
 */
export async function writeDocument(
  context: DecisionContext,
  key: string,
  document: DecisionDocument,
  expected: bigint | 'absent',
  options: WriteOptions,
): Promise<WriteResult | undefined> {
  const value = encodeDocument(document)
  const write: RecordWrite = { space: decisionSpace, key, expected, value, ...options }
  try {
    const version = await context.records.put(write)
    return version === undefined ? undefined : { version, document }
  } catch (error) {
    if (!isTransient(error)) throw error
    return retryWrite(context, write, document, error)
  }
}

async function retryWrite(
  context: DecisionContext,
  write: RecordWrite,
  document: DecisionDocument,
  firstError: unknown,
): Promise<WriteResult | undefined> {
  const { records } = context
  let mayBeWritten = outcomeOf(firstError) === 'unknown'
  const attempt = async (): Promise<WriteResult | undefined> => {
    try {
      const version = await records.put(write)
      if (version !== undefined) return { version, document }
      if (!mayBeWritten) return undefined
    } catch (error) {
      if (outcomeOf(error) === 'unknown') mayBeWritten = true
      throw error
    }
    const current = await records.get(write.space, write.key)
    if (current === undefined) return undefined
    const stored = decodeDocument(write.key, current.value)
    const isOurs = stored.stamp === document.stamp
    return isOurs ? { version: current.version, document: stored } : undefined
  }
  try {
    return await withStoreRetries(context.runtime, attempt, firstError)
  } catch (cause) {
    if (!mayBeWritten || outcomeOf(cause) === 'unknown') throw cause
    // The last attempt had no effect, but an earlier one may have.
    throw new OutcomeUnknownError(`no answer to a write of "${write.key}"`, { cause })
  }
}

/** Retries idempotent work with full jitter while the store is unavailable. */
export async function withStoreRetries<T>(
  runtime: Runtime,
  work: () => Promise<T>,
  /** Why the first attempt failed, if there was one. */
  firstError?: unknown,
): Promise<T> {
  let failures = firstError === undefined ? 0 : 1
  for (;;) {
    if (failures > 0) {
      const pauseMs = backoffMs(backoff, runtime.random, 'decision-backoff', failures)
      await sleep(runtime.timers, pauseMs)
    }
    try {
      return await work()
    } catch (error) {
      failures += 1
      if (!isTransient(error) || failures === attemptsMax) throw error
    }
  }
}

function isTransient(error: unknown): boolean {
  return isHoldfastError(error) && error.outcome !== 'invalid' && error.code !== 'closed'
}
