/**
 * Implements `flow.transaction`. The work and a row with its result commit together in the user's database. If the process
 * dies before the journal has the result, the next attempt finds that row and does not repeat the work.
 */
import { errorFields } from '../../../errors/describe-error.ts'
import { throwIfRefusal } from '../../../errors/inner-outcome.ts'
import { LeaseLostError } from '../../../errors.ts'
import type {
  Database,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../ports/transaction.ts'
import { join } from '../../../primitives/join/join.ts'
import { migratedDatabase } from '../../../primitives/join/run-alone.ts'
import { statementRunner } from '../../../primitives/join/statement-runner.ts'
import { catchRejection } from '../../../runtime/lifecycle/guarded-call.ts'
import { type OpenOnce, openOnce } from '../../../runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import { notSynchronousError } from '../../../runtime/sqlite/synchronous-work.ts'
import { retryConflicts } from '../../../transactions/isolation/conflict-retry.ts'
import { isSqlConflict } from '../../../transactions/isolation/transaction.ts'
import { runAsync, runSync, type Steps } from '../../../transactions/participant/savepoints.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { decodeValue, encodeValue } from '../../core/values.ts'
import type { WorkflowStepContext } from '../flow-contract.ts'
import type { Call, CallPlan } from '../replay/call.ts'
import {
  changeNote,
  lockNote,
  type Note,
  type NoteKey,
  notesBefore,
  purgeNotes,
  workflowStepSchema,
} from './step-notes.ts'

export interface TransactionSteps {
  run(run: string, call: Call, context: WorkflowStepContext): Promise<unknown>
  /** Keeps the attempts up to `attempt` from committing. @returns the result, if one has committed. */
  close(
    run: string,
    call: Call,
    id: string,
    attempt: number,
  ): Promise<{ readonly result: unknown } | undefined>
}

/** A row is deleted when it is this old and its run has ended. Until then, it also fences off a worker that was paused. */
const noteAgeMs = 7 * 86_400_000
/** After this many transactions, up to twice as many old rows are purged. */
const purgeEvery = 100
const conflictsMax = 20

const planOf = (call: Call) => call.plan.transaction as NonNullable<CallPlan['transaction']>

export function transactionSteps(core: JobClient): TransactionSteps {
  const { node, name } = core.options
  const { encryption, runtime } = node
  const scope = `${node.namespace}/${name}`
  const prepared = new WeakMap<object, OpenOnce<void>>()
  const nowMs = (): number => Math.floor(runtime.clock.wallMs())
  const placeOf = ({ id }: NoteKey): readonly string[] => ['workflow-step', scope, id]
  const resultOf = (key: NoteKey, note: Note): unknown =>
    decodeValue(encryption.decrypt(note.result, placeOf(key)))
  /** The name of a step may have a NUL, which Postgres cannot store. The id has every `%` of the name escaped. */
  const keyOf = ({ dialect }: Database<unknown>, id: string, run: string): NoteKey => ({
    scope,
    id: dialect === 'postgres' ? id.replaceAll('\0', '%00') : id,
    run,
  })
  let count = 0

  function prepare(database: Database<unknown>): Promise<void> {
    const createTable = async (): Promise<void> => {
      await node.nameClaims?.claim('transactional workflow', name)
      await ensureSchema(node, migratedDatabase(database), workflowStepSchema)
    }
    const known = prepared.get(database) ?? openOnce(createTable)
    prepared.set(database, known)
    return known()
  }

  async function purge(database: Database<unknown>): Promise<void> {
    const alone = async <Result>(part: () => TransactionPart<Result>): Promise<Result> =>
      (await database.transaction((tx) => join(tx as Transaction, part, database.schema))) as Result
    try {
      const old = await alone(() => notesBefore(scope, nowMs() - noteAgeMs, 2 * purgeEvery))
      if (old.length === 0) return
      const jobs = await (await core.open()).get(name, [...new Set(old.map(({ run }) => run))])
      const open = new Set(jobs.flatMap(({ id, state }) => (state === 'ended' ? [] : [id])))
      const idsOf = (isOpen: boolean) =>
        old.flatMap(({ id, run }) => (open.has(run) === isOpen ? [id] : []))
      await alone(function* () {
        yield* purgeNotes(scope, idsOf(false))
        yield* purgeNotes(scope, idsOf(true), nowMs())
      })
    } catch (error) {
      if (node.signal.aborted) return
      node.observer.event('workflowNotesNotPurged', { workflow: name, ...errorFields(error) })
    }
  }

  function* once(tx: Transaction, key: NoteKey, call: Call, context: WorkflowStepContext): Steps {
    const { schema } = planOf(call).database
    const note = (yield join(tx, (dialect) => lockNote(dialect, key, nowMs()), schema)) as Note
    if (note.result !== '') return resultOf(key, note)
    if (note.closed >= context.attempt) {
      throw new LeaseLostError(
        `the run has given up attempt ${context.attempt} at step "${call.name}"`,
      )
    }
    const answer = planOf(call).work(tx, context)
    if (statementRunner(tx).sync && catchRejection(answer, () => {})) throw notSynchronousError()
    const result = throwIfRefusal(yield answer)
    const text = encodeValue(`result of step "${call.name}"`, result)
    const committed = { ...note, result: encryption.encrypt(text, placeOf(key)) }
    yield join(tx, () => changeNote(key, committed), schema)
    return decodeValue(text)
  }

  return {
    async run(run, call, context) {
      const { database, isolation } = planOf(call)
      const key = keyOf(database, context.id, run)
      const { signal } = context
      await prepare(database)
      const work = (tx: unknown): unknown => {
        const steps = once(tx as Transaction, key, call, context)
        return statementRunner(tx as Transaction).sync ? runSync(steps) : runAsync(steps)
      }
      const options = isolation === undefined ? { signal } : { signal, isolation }
      const retry = { name, attemptsMax: conflictsMax, signal, isConflict: isSqlConflict }
      const result = await retryConflicts(node, retry, () => database.transaction(work, options))
      if (count++ % purgeEvery === 0) runtime.tasks.spawn('workflow-notes', () => purge(database))
      return result
    },
    async close(run, call, id, attempt) {
      const { database } = planOf(call)
      const key = keyOf(database, id, run)
      function* closing(dialect: SqlDialect): TransactionPart<Note> {
        const note = yield* lockNote(dialect, key, nowMs())
        if (note.result === '')
          yield* changeNote(key, { ...note, closed: Math.max(note.closed, attempt) })
        return note
      }
      await prepare(database)
      const retry = {
        name,
        attemptsMax: conflictsMax,
        signal: undefined,
        isConflict: isSqlConflict,
      }
      const note = await retryConflicts(node, retry, () =>
        database.transaction<Note>((tx) => join(tx as Transaction, closing, database.schema)),
      )
      return note.result === '' ? undefined : { result: resultOf(key, note) }
    },
  }
}
