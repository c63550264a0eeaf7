/**
 * Copies on MySQL and MariaDB. DDL commits there, so a row records each step before its DDL runs, and any process can
 * finish it after a crash.
 *
 * A swap creates an empty token table, freezes both checkpoints, renames all tables and the token in one atomic statement,
 * and promotes the checkpoint. Recovery first drops the token, which makes a late RENAME fail. Whether the renamed token
 * exists then tells whether to promote or to thaw.
 */
import { hasErrorCode, messagesOf } from '../../../../../core/errors/client-error.ts'
import { ConfigurationError, OutcomeUnknownError } from '../../../../../core/errors/errors.ts'
import type { Database, TransactionPart } from '../../../../../core/ports/transaction.ts'
import type { Runtime } from '../../../../../core/runtime/runtime.ts'
import { sqlCode } from '../../../../../core/runtime/text/sql-lexer.ts'
import { isAutocommitError } from '../../../../../core/sql/join/mysql2.ts'
import { textOf } from '../../../../../core/sql/join/runner.ts'
import { statementRunner } from '../../../../../core/sql/join/statement-runner.ts'
import {
  type Checkpoint,
  changePhase,
  deleteRow,
  findCheckpoint,
  insertCheckpoint,
  insertNote,
  lockCopy,
  type ModelDefinition,
  selectCheckpoints,
  sql,
  tableNames,
  tablesOf,
} from '../checkpoint-table.ts'
import { type Transactions, throwTranslated } from '../transactions.ts'
import {
  type CopyTables,
  lockForSwap,
  parseCheckpoints,
  planAbandonment,
  planRebuild,
  promote,
  splitScript,
  statementsByTable,
  statementsOf,
} from './copies.ts'
import { planMysqlInheritance } from './mysql-objects.ts'
import { namingIndex } from './table-objects.ts'
import { findRetiredTables, tableExists } from './table-owners.ts'
import { withSuffixes } from './unique-names.ts'

type Copy = Pick<Checkpoint, 'role' | 'generation'>

/** The table, column, index, primary key, trigger, routine or constraint exists already. */
const isDuplicate = (error: unknown): boolean =>
  hasErrorCode(error, /^(1050|1060|1061|1068|1304|1359|1826|3822)$/) ||
  messagesOf(error).includes('errno: 121')

const changesRows = (text: string): boolean =>
  /^\s*(INSERT|REPLACE|UPDATE|DELETE)\b/i.test(sqlCode(text, 'mysql'))

const listTables =
  'SELECT table_name AS name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name LIKE ?'

export function mysqlCopies(
  model: ModelDefinition,
  { run, query }: Pick<Transactions<unknown>, 'run' | 'query'>,
  into: Database<unknown>,
  random: Runtime['random'],
): CopyTables {
  const ddl = (text: string): Promise<void> => runDdl(into, text).catch(throwTranslated)
  const readRows = () => query(selectCheckpoints, model.path)
  async function ddlOnce(text: string): Promise<void> {
    await runDdl(into, text).catch((error: unknown) => {
      if (!isDuplicate(error)) throwTranslated(error)
    })
  }

  /** Several processes may do this at once. Rows are inserted by the one that ends the phase. */
  async function finishCreating(copy: Copy): Promise<void> {
    const texts = statementsOf(model, copy).flatMap((text) => splitScript(model, text))
    for (const text of texts.filter((text) => !changesRows(text))) {
      const found = findCheckpoint(await readRows(), copy.role)
      const isOpen = found?.generation === copy.generation && found.version === model.version
      if (!isOpen || found.phase !== 'creating') return
      await ddlOnce(copy.role === 'live' ? text : withSuffixes('mysql', text, copy.generation))
    }
    await run(function* () {
      if (!(yield* changePhase(model, copy, 'creating', 'active'))) return
      for (const text of texts.filter(changesRows)) yield sql(text)
    })
  }

  /**
   * Gives the next copy what was added to the live tables outside their definition. @returns the objects that it cannot
   * get.
   */
  async function inherit(live: Checkpoint, generation: number): Promise<readonly string[]> {
    const { statements, dropped } = await run(() => planMysqlInheritance(model, live, generation))
    for (const { index, text } of statements)
      await namingIndex(model, (inheriting) => {
        inheriting.index = index
        return ddlOnce(text)
      })
    return dropped
  }

  /** Drops the tables that `markAsGarbage` has recorded, with the old and token tables of their swap. */
  async function dropGarbage(): Promise<void> {
    for (const row of await readRows()) {
      if (!String(row.role).startsWith('drop ')) continue
      const names: string[] = []
      // Later tables may refer to earlier ones, so they go first.
      for (const built of tablesOf(row).toReversed()) {
        const own = new RegExp(`^${built}(_old|_done|_t[0-9a-f]{8})?$`)
        const found = (await query(listTables, `${built}%`)).map(({ name }) => textOf(name))
        names.push(...found.filter((name) => own.test(name)).map((name) => `\`${name}\``))
      }
      if (names.length > 0) await ddl(`DROP TABLE IF EXISTS ${names.join(', ')}`)
      await run(function* () {
        yield deleteRow(model.path, String(row.role))
      })
    }
  }

  /** @returns whether the tables were renamed. */
  async function settle(token: string): Promise<boolean> {
    await ddl(`DROP TABLE IF EXISTS \`${token}\``)
    return run(() => endSwap(model, token))
  }

  return {
    async createLive() {
      await run(() => insertLive(model))
      await finishCreating({ role: 'live', generation: 1 })
      await dropGarbage()
    },
    async beginRebuild(request) {
      const plan = await run(function* () {
        const plan = yield* planRebuild(model, request)
        if (plan.leftover !== undefined) yield markAsGarbage(model, plan.leftover)
        if (plan.isNew)
          yield* insertCheckpoint(model, { role: 'next', generation: plan.generation }, 'creating')
        return plan
      })
      await dropGarbage()
      await finishCreating({ role: 'next', generation: plan.generation })
      await inherit(plan.live, plan.generation)
      return plan
    },
    async abandon(next) {
      const isAbandoned = await run(function* () {
        if (!(yield* planAbandonment(model, next))) return false
        yield markAsGarbage(model, next)
        return true
      })
      await dropGarbage()
      return isAbandoned
    },
    async swap(live, next) {
      const dropped = await inherit(live, next.generation)
      const retired = await run(() => findRetiredTables(model, live.tables))
      const suffix = Math.floor(random.fraction('projection') * 2 ** 32).toString(16)
      const token = `${next.tables[0]}_t${suffix.padStart(8, '0')}`
      await ddl(`CREATE TABLE \`${token}\` (id INT PRIMARY KEY)`)
      let failure: unknown
      try {
        const rename = await run(() => beginSwap(model, live, next, token))
        if (rename !== undefined) await ddl(rename)
      } catch (error) {
        failure = error
      }
      const isSwapped = await settle(token).catch((cause: unknown) => {
        throw new OutcomeUnknownError('the tables may have been swapped', { cause })
      })
      if (isSwapped) {
        await dropGarbage().catch(() => {}) // the next start or rebuild repeats this
        return { dropped, retired }
      }
      // Without its token, another process has cancelled the swap.
      if (failure === undefined || messagesOf(failure).includes(token)) return undefined
      throw failure
    },
    async recover() {
      const row = (await readRows()).find(({ role }) => role === 'swap')
      if (row === undefined) return
      const isSwapped = await settle(textOf(row.id))
      if (isSwapped) await dropGarbage()
    },
  }
}

const markAsGarbage = ({ path }: ModelDefinition, { generation, tables }: Checkpoint) =>
  insertNote('mysql', { name: path, role: `drop ${generation}`, tables })

function* insertLive(model: ModelDefinition): TransactionPart<void> {
  const copy = { role: 'live', generation: 1 } as const
  if (findCheckpoint((yield sql(selectCheckpoints, model.path)).rows, 'live')) return
  if (!(yield* insertCheckpoint(model, copy, 'creating'))) return
  // From now on, a table that exists counts as created by this projection.
  for (const [name, texts] of statementsByTable(model, copy)) {
    const mayExist = texts.some((text) => /\bTABLE\s+IF\s+(NOT\s+)?EXISTS\b/i.test(text))
    if (mayExist || !(yield* tableExists('mysql', name))) continue
    throw new ConfigurationError(
      `the projection "${model.path}" cannot create the table ${name}, which already exists; expected another name`,
    )
  }
}

/** @returns the statement that renames the tables, or `undefined` if a copy has moved. */
function* beginSwap(
  model: ModelDefinition,
  live: Checkpoint,
  next: Checkpoint,
  token: string,
): TransactionPart<string | undefined> {
  const locked = yield* lockForSwap(model, live, next)
  if (locked === undefined) return undefined
  yield* changePhase(model, locked, locked.phase, 'swapping')
  yield insertNote('mysql', { name: model.path, role: 'swap', id: token })
  const pairs = [[token, `${next.tables[0]}_done`]]
  for (const [name, built] of Object.entries(tableNames(model, next))) {
    if (yield* tableExists('mysql', name)) pairs.push([name, `${built}_old`])
    pairs.push([built, name])
  }
  return `RENAME TABLE ${pairs.map(([from, to]) => `\`${from}\` TO \`${to}\``).join(', ')}`
}

/** Call it once the token is gone. @returns whether this call has promoted the next copy. */
function* endSwap(model: ModelDefinition, token: string): TransactionPart<boolean> {
  const rows = yield* lockCopy(model, 'live')
  if (!rows.some(({ role, id }) => role === 'swap' && textOf(id) === token)) return false
  const { live, next } = parseCheckpoints(model, rows)
  yield deleteRow(model.path, 'swap')
  if (next === undefined || !(yield* tableExists('mysql', `${next.tables[0]}_done`))) {
    yield* changePhase(model, live, 'swapping', 'active')
    return false
  }
  yield* promote(model, live, next)
  yield markAsGarbage(model, next)
  return true
}

/** New readers queue behind DDL that waits for an old one, so it must not wait long. */
async function runDdl(into: Database<unknown>, text: string): Promise<void> {
  async function send(ask: (text: string) => Promise<unknown>): Promise<void> {
    await ask('SET @holdfast_wait = @@lock_wait_timeout, lock_wait_timeout = 1')
    await ask(text).finally(() => ask('SET lock_wait_timeout = @holdfast_wait'))
  }
  if (!('runAlone' in into)) {
    const session = await into.session()
    let isClean = false
    try {
      await send(session.ask)
      isClean = true
    } finally {
      session.release(isClean)
    }
    return
  }
  // An ORM lends a connection only for a transaction, and then reports that the DDL has ended it.
  let sending: Promise<void> | undefined
  const lending = into.transaction((tx) => {
    const runner = statementRunner(tx)
    sending = send(async (text) => {
      try {
        await runner.run(sql(text))
      } catch (error) {
        if (!isAutocommitError(error)) throw error
      }
    })
    return sending
  })
  await lending.catch((error: unknown) => sending ?? Promise.reject(error))
}
