/**
 * The task that runs a statement and stores its rows. A query is retried like any task. A statement that writes is first claimed
 * in the task's record, and runs again only if it is certain that no earlier attempt had an effect.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { requireBoolean, requireInteger, shownValue } from '../../../core/options/arguments.ts'
import type { ObjectStorage } from '../../../core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { reasonOf } from '../input/bad-record.ts'
import { type BlockStore, createBlockStore } from '../map-reduce/block-store.ts'
import type { TaskProgress } from '../tasks/computation-status.ts'
import type { ComputationDefinition } from '../tasks/definition.ts'
import { finalError } from '../tasks/task-table.ts'
import type { Attempt, RunningComputation, StoredQuery } from '../tasks/types.ts'
import { classifyEffects } from './effects.ts'
import type { SqlEngine, SqlQueryOptions, SqlRow, SqlStatement } from './sql-engine.ts'
import { requireStatement } from './statement.ts'
import { type StoredRows, storeRows } from './stored-rows.ts'
import { decodeValue, encodeValue } from './stored-value.ts'

export interface QueryWork {
  readonly query: StoredQuery
  readonly jobId: string
  readonly machine: string
}

export interface QueryContext {
  readonly definition: ComputationDefinition
  readonly engine: SqlEngine
  readonly shuffle: ObjectStorage | undefined
}

/** The statement is part of the job's record. */
const queryBytesMax = 400_000

/** @throws {InvalidArgumentError} */
export function requireShuffle(subject: string, shuffle: ObjectStorage | undefined): void {
  if (shuffle === undefined || typeof shuffle?.objectStore === 'function') return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(shuffle)}; expected what files() or s3() returns`,
  )
}

/** @throws {InvalidArgumentError} */
export function toStoredQuery(
  statement: SqlStatement & { readonly idempotent?: boolean; readonly skipMax?: number },
): StoredQuery {
  requireStatement(statement)
  const { sql, parameters = [], idempotent = false, skipMax = 0 } = statement
  requireBoolean('idempotent', idempotent)
  requireInteger('skipMax', skipMax, 0, Number.MAX_SAFE_INTEGER)
  // Sort named parameters, so that equal statements compare as equal inputs.
  const sorted = Array.isArray(parameters)
    ? parameters
    : Object.fromEntries(Object.entries(parameters).sort(([a], [b]) => (a < b ? -1 : 1)))
  const query = {
    format: 'sql',
    sql,
    parameters: encodeValue(sorted),
    idempotent,
    skipMax,
  } as const
  const { length } = new TextEncoder().encode(JSON.stringify(query))
  if (length <= queryBytesMax) return { ...query, writes: classifyEffects(sql) !== 'none' }
  throw new InvalidArgumentError(
    `the statement and its parameters have ${length} bytes; expected at most ${queryBytesMax}, and larger data in a file`,
  )
}

export async function runQueryStage(
  computation: Pick<RunningComputation<QueryWork>, 'id' | 'plan' | 'stage'>,
): Promise<StoredRows> {
  const { input, machine } = computation.plan
  const outputs: StoredRows[] = []
  const work = { query: input as StoredQuery, jobId: computation.id, machine }
  await computation.stage<StoredRows>('query', [work], (rows) => outputs.push(rows))
  return outputs[0] as StoredRows
}

/** Forwards the engine's progress to the task's record, and its reconnections to the node's events. */
export function observeQuery(
  { node, name }: ComputationDefinition,
  jobId: string,
  attempt: Attempt,
): { readonly options: SqlQueryOptions; counted(rows: number): void } {
  let progress: TaskProgress = {}
  function report(change: TaskProgress): void {
    progress = { ...progress, ...change }
    attempt.report(progress)
  }
  return {
    counted: (rows) => report({ rows }),
    options: {
      signal: attempt.signal,
      progress: (percent) => report({ percent: Math.floor(percent) }),
      reconnecting: (error) =>
        node.observer.event('sqlEngineReconnecting', { name, id: jobId, ...errorFields(error) }),
    },
  }
}

export async function runQueryTask(
  { definition, engine, shuffle }: QueryContext,
  { query, jobId, machine }: QueryWork,
  attempt: Attempt,
): Promise<StoredRows> {
  const statement = { sql: query.sql, parameters: decodeValue(query.parameters) } as SqlStatement
  const { options, counted } = observeQuery(definition, jobId, attempt)
  const blocks = createBlockStore(definition.node, shuffle, attempt.jobKey, machine)
  const store = (batches: AsyncIterable<readonly SqlRow[]>) =>
    storeRows(blocks, attempt, batches, counted)
  if (!query.writes) return store(engine.query(statement, options))

  // The claim stays in the record unless an attempt is sure that it had no effect, and releases it.
  const isRepeat = await attempt.claim()
  if (isRepeat && !query.idempotent)
    throw unknownOutcomeError('the process that ran it crashed or lost its connection')
  // Once the engine has answered, the statement has taken effect, even if storing its rows fails with `not-applied`.
  let hasRun = false
  async function* batches(): AsyncGenerator<readonly SqlRow[]> {
    for await (const rows of engine.query(statement, options)) {
      hasRun = true
      yield rows
    }
    hasRun = true
  }
  try {
    return await store(batches())
  } catch (cause) {
    const outcome = outcomeOf(cause)
    const hadNoEffect = !hasRun && outcome !== 'unknown'
    if (hadNoEffect && !isRepeat) {
      await attempt.release()
      throw cause
    }
    // This attempt or an earlier one may have had an effect, which an `invalid` error would deny.
    const mayRetry = query.idempotent && outcome !== 'invalid'
    throw mayRetry ? cause : unknownOutcomeError(reasonOf(cause), cause)
  }
}

function unknownOutcomeError(reason: string, cause?: unknown): Error {
  const message = `the statement may have taken effect, and was not repeated: ${reason}`
  return finalError(new OutcomeUnknownError(message, { cause }))
}

/** The `discard` and `sweep` of a program whose blocks are rows. */
export function createRowCleaner(
  node: HoldfastNode,
  shuffle: ObjectStorage | undefined,
): {
  discard(attempt: Attempt): Promise<void>
  sweep(jobKey: string, kept: StoredRows | undefined): Promise<void>
} {
  const storeOf = (jobKey: string): BlockStore => createBlockStore(node, shuffle, jobKey)
  return {
    discard: ({ jobKey, id }) => storeOf(jobKey).remove((block) => block.startsWith(id)),
    sweep: (jobKey, kept) =>
      storeOf(jobKey).remove((block) => kept === undefined || !block.startsWith(kept.prefix)),
  }
}
