/**
 * Implements `flow.transaction`. The work and a row with its result commit together in the user's database. If the process
 * dies before the journal has the result, the next attempt finds that row and does not repeat the work.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { LeaseLostError } from '../../../../core/errors/errors.ts'
import { checkResponse } from '../../../../core/errors/http-response.ts'
import { throwIfRefusal } from '../../../../core/errors/inner-outcome.ts'
import type {
  Database,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../../core/ports/transaction.ts'
import { catchRejection } from '../../../../core/runtime/lifecycle/guarded-call.ts'
import { type OpenOnce, openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../../../core/runtime/migrations/sql-target.ts'
import { notSynchronousError } from '../../../../core/runtime/sqlite/synchronous-work.ts'
import { join } from '../../../../core/sql/join/join.ts'
import { migratedDatabase } from '../../../../core/sql/join/run-alone.ts'
import { statementRunner } from '../../../../core/sql/join/statement-runner.ts'
import { databaseOf, joinLeased } from '../../../../core/sql/leased-row/leased-row.ts'
import type { LeasedRow } from '../../../../core/sql/leased-row/types.ts'
import { retryConflicts } from '../../../transactions/isolation/conflict-retry.ts'
import { isSqlConflict } from '../../../transactions/isolation/transaction.ts'
import { runAsync, runSync, type Steps } from '../../../transactions/participant/savepoints.ts'
import type { Claim, JobClient } from '../../core/internal-types.ts'
import { decodeValue, encodeValue } from '../../core/values.ts'
import type { WorkflowStepContext } from '../flow-types.ts'
import type { Call, CallPlan } from '../replay/call.ts'
import {
  deleteOrRenewRows,
  listRowsBefore,
  lockStepRow,
  type StepRow,
  type StepRowKey,
  updateStepRow,
  workflowStepSchema,
} from './step-table.ts'

export interface TransactionSteps {
  run(claim: Claim, call: Call, context: WorkflowStepContext): Promise<unknown>
  /** Keeps the attempts up to `attempt` from committing. @returns the result, if one has committed. */
  fence(
    claim: Claim,
    call: Call,
    id: string,
    attempt: number,
  ): Promise<{ readonly result: unknown } | undefined>
}

/** A row is deleted when it is this old and its run has completed or expired. Until then, it also fences off a worker that was paused. */
const rowRetainMs = 7 * 86_400_000
/** After this many transactions, up to twice as many old rows are purged. */
const purgeEvery = 100
const conflictsMax = 20

const planOf = (call: Call) => call.plan.transaction as NonNullable<CallPlan['transaction']>

/** @param ttlMs of the workers' leases. */
export function createTransactionSteps(client: JobClient, ttlMs: number): TransactionSteps {
  const { node, name } = client.options
  const { encryption, runtime } = node
  const scope = `${node.namespace}/${name}`
  const prepared = new WeakMap<object, OpenOnce<void>>()
  const nowMs = (): number => Math.floor(runtime.clock.wallMs())
  const encryptionContext = ({ id }: StepRowKey): readonly string[] => ['workflow-step', scope, id]
  const decodeResult = (key: StepRowKey, row: StepRow): unknown =>
    decodeValue(encryption.decrypt(row.result, encryptionContext(key)))
  /** The name of a step may have a NUL, which Postgres cannot store. The id has every `%` of the name escaped. */
  const rowKey = ({ dialect }: Database<unknown>, id: string, run: string): StepRowKey => ({
    scope,
    id: dialect === 'postgres' ? id.replaceAll('\0', '%00') : id,
    run,
  })
  let count = 0

  /** @param attempt absent when the step's attempts are fenced off. */
  function leasedRow(
    claim: Claim,
    call: Call,
    { id }: StepRowKey,
    attempt?: WorkflowStepContext,
  ): LeasedRow {
    const holder = {
      context: node,
      ttlMs,
      isHeld: () => claim.isHeld() && attempt?.signal.aborted !== true,
      store: () => databaseOf(node),
      database: planOf(call).database,
    }
    return { name: id, table: 'holdfast_workflow_step', key: { scope, id }, holder }
  }

  function prepare(database: Database<unknown>): Promise<void> {
    const createTable = async (): Promise<void> => {
      await node.nameClaims?.claim('transactional workflow', name)
      await ensureSchema(node, migratedDatabase(database), workflowStepSchema)
    }
    const createOnce = prepared.get(database) ?? openOnce(createTable)
    prepared.set(database, createOnce)
    return createOnce()
  }

  async function purge(database: Database<unknown>): Promise<void> {
    const inTransaction = async <Result>(
      part: (dialect: SqlDialect) => TransactionPart<Result>,
    ): Promise<Result> =>
      (await database.transaction((tx) => join(tx as Transaction, part, database.schema))) as Result
    try {
      const old = await inTransaction(() =>
        listRowsBefore(scope, nowMs() - rowRetainMs, 2 * purgeEvery),
      )
      if (old.length === 0) return
      const jobs = await (await client.open()).get(name, [...new Set(old.map(({ run }) => run))])
      const open = new Set(jobs.flatMap(({ id, status }) => (status === 'completed' ? [] : [id])))
      const idsOf = (isOpen: boolean) =>
        old.flatMap(({ id, run }) => (open.has(run) === isOpen ? [id] : []))
      await inTransaction(function* (dialect) {
        yield* deleteOrRenewRows(dialect, scope, idsOf(false))
        yield* deleteOrRenewRows(dialect, scope, idsOf(true), nowMs())
      })
    } catch (error) {
      if (node.signal.aborted) return
      node.observer.event('workflowNotesNotPurged', { workflow: name, ...errorFields(error) })
    }
  }

  function* runOnce(
    tx: Transaction,
    key: StepRowKey,
    call: Call,
    context: WorkflowStepContext,
    leased: LeasedRow,
  ): Steps {
    const { schema } = planOf(call).database
    const row = (yield joinLeased(
      tx,
      (dialect) => lockStepRow(dialect, key, nowMs(), leased),
      schema,
    )) as StepRow
    if (row.result !== '') return decodeResult(key, row)
    if (row.closed >= context.attempt) {
      throw new LeaseLostError(
        `the run has given up attempt ${context.attempt} at step "${call.name}"`,
      )
    }
    const returned = planOf(call).work(tx, context)
    if (statementRunner(tx).sync && catchRejection(returned, () => {})) throw notSynchronousError()
    const result = throwIfRefusal(checkResponse(yield returned))
    const text = encodeValue(`result of step "${call.name}"`, result)
    const committed = { ...row, result: encryption.encrypt(text, encryptionContext(key)) }
    yield join(tx, (dialect) => updateStepRow(dialect, key, committed), schema)
    return decodeValue(text)
  }

  return {
    async run(claim, call, context) {
      const { database, isolation } = planOf(call)
      const key = rowKey(database, context.id, claim.job.id)
      const { signal } = context
      await prepare(database)
      const work = (tx: unknown): unknown => {
        const steps = runOnce(
          tx as Transaction,
          key,
          call,
          context,
          leasedRow(claim, call, key, context),
        )
        return statementRunner(tx as Transaction).sync ? runSync(steps) : runAsync(steps)
      }
      const options = isolation === undefined ? { signal } : { signal, isolation }
      const retry = { name, attemptsMax: conflictsMax, signal, isConflict: isSqlConflict }
      const result = await retryConflicts(node, retry, () => database.transaction(work, options))
      if (count++ % purgeEvery === 0) runtime.tasks.spawn('workflow-notes', () => purge(database))
      return result
    },
    async fence(claim, call, id, attempt) {
      const { database } = planOf(call)
      const key = rowKey(database, id, claim.job.id)
      function* fenceAttempts(dialect: SqlDialect): TransactionPart<StepRow> {
        const row = yield* lockStepRow(dialect, key, nowMs(), leasedRow(claim, call, key))
        if (row.result === '')
          yield* updateStepRow(dialect, key, { ...row, closed: Math.max(row.closed, attempt) })
        return row
      }
      await prepare(database)
      const retry = {
        name,
        attemptsMax: conflictsMax,
        signal: undefined,
        isConflict: isSqlConflict,
      }
      const row = await retryConflicts(node, retry, () =>
        database.transaction<StepRow>((tx) =>
          joinLeased(tx as Transaction, fenceAttempts, database.schema),
        ),
      )
      return row.result === '' ? undefined : { result: decodeResult(key, row) }
    },
  }
}
