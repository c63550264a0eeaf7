/**
 * Databases that give the answers of a script, and log what they get. They reach the cases that a server gives only in a race, and
 * show what is not sent. Whether a server understands the SQL is for the live tests of the pool.
 */
import { setImmediate } from 'node:timers/promises'
import { createShard } from '../../../../src/features/sharding/database/shard.ts'
import { catalogOf } from '../../../../src/features/sharding/query/query-catalog.ts'
import { createRouter, type Dialect, factsOf, type PlannerOptions } from './planner.ts'
import { plainSql, shown, statementLine } from './recorded.ts'

/** A row can be a list of its values. The rest of an object is the header of MySQL. `wait` ends when the connection is closed. */
type Reply = readonly unknown[] | { rows?: unknown[]; fields?: object[] } | Error | 'wait'

/** The pattern gets a text such as `b: SELECT 1`. The first answer that matches is given, at most so many times. */
export type Answer = readonly [pattern: RegExp, reply: Reply, times?: number]

export const failure = (fields: object, message = 'failed'): Error =>
  Object.assign(new Error(message), fields)

export function errorLine(error): string {
  if (error.outcome) return `${error.outcome}: ${error.message}`
  return `${error.message} ${shown({ ...error })}`
}

/** Its time passes only in `advance`. */
export function manualNode(log: (line: string) => void) {
  const pending = new Set<{ dueMs: number; callback(): void }>()
  let nowMs = 0
  function schedule(delayMs: number, callback: () => void) {
    const timer = { dueMs: nowMs + delayMs, callback }
    pending.add(timer)
    return { cancel: () => void pending.delete(timer) }
  }
  const runtime = {
    clock: { monotonicMs: () => nowMs, wallMs: () => 1e12 + nowMs },
    timers: { schedule },
    random: { fraction: () => 0.25, id: () => 'id' },
    tasks: { spawn: (_, work) => void work() },
  }
  const event = (name: string, { error, stack, ...fields }) => log(`event ${name} ${shown(fields)}`)
  async function advance(ms: number): Promise<void> {
    await setImmediate()
    nowMs += ms
    for (const timer of [...pending])
      if (timer.dueMs <= nowMs && pending.delete(timer)) timer.callback()
    await setImmediate()
  }
  return { node: { namespace: 'test', runtime, observer: { event, measure() {} } }, advance }
}

const header = { affectedRows: 1, changedRows: 0, insertId: 0, warningStatus: 0, serverStatus: 2 }

export async function openScripted(
  dialect: Dialect,
  options: PlannerOptions,
  given: readonly Answer[],
) {
  const lines: string[] = []
  const log = (line: string) => void lines.push(line)
  const { node, advance } = manualNode(log)
  const answers = given.map(([pattern, reply, times = Infinity]) => ({ pattern, reply, times }))
  let facts = factsOf(dialect, options)

  function replyTo(database: string, text: string): Reply {
    if (text.includes(' AS fact')) return facts.map((fact) => ({ fact: JSON.stringify(fact) }))
    const line = `${database}: ${plainSql(text)}`
    const answer = answers.find(({ pattern, times }) => times > 0 && pattern.test(line))
    if (answer) answer.times -= 1
    return answer?.reply ?? []
  }

  /** Looks like a connection of pg or mysql2, and like a session of a driver. */
  function connect(database: string, note = log) {
    let interrupt: (error: Error) => void
    async function answer(text: string, values, suffix = '') {
      // Part of reading the catalog, which has its own test on a server.
      if (text.includes('@@warning_count')) return { rows: [] }
      const sql = text.includes(' AS fact') ? 'the catalog' : text
      note(statementLine(database, sql, values) + suffix)
      const reply = replyTo(database, text)
      if (reply instanceof Error) throw Object.assign(new Error(reply.message), reply)
      if (reply === 'wait') await new Promise((_, reject) => (interrupt = reject))
      const { rows = [], ...rest } = Array.isArray(reply) ? { rows: reply } : reply
      return { rows, ...rest }
    }
    const sender = (method: string) => async (statement, values) => {
      const {
        text,
        sql = text ?? statement,
        values: own,
        ...rest
      } = statement.trim ? {} : statement
      const used = Object.keys(rest).filter((name) => rest[name])
      const suffix = [...(method === 'execute' ? [method] : []), ...used].map((one) => ` +${one}`)
      const usual = 'typeCast' in rest ? Array(6).fill({}) : []
      const { rows, fields = usual, ...more } = await answer(sql, values ?? own, suffix.join(''))
      if (dialect === 'postgres') return { rows, fields, rowCount: rows.length }
      if (/^[\s(]*(select|with|explain)/i.test(sql) || rows.length > 0) return [rows, fields]
      return [{ ...header, info: '', ...more }, undefined]
    }
    const tx = {
      query: sender('query'),
      execute: sender('execute'),
      unprepare: () => note(`  ${database}: unprepare`),
      /** Stands in for the dialect's wrapper, which prints each value. */
      async readLiterals({ text, values, literals }) {
        const {
          rows,
          fields = [{}, {}, {}, {}],
          parsed = [],
        } = await answer(text, values, literals ? ` as ${literals}` : '')
        return { rows, merge: { parsed, fields, rowsAsArray: false, ranked: [], integers: {} } }
      },
    }
    return {
      tx,
      ask: async (text: string, ...values) => (await answer(text, values)).rows,
      release(isClean: boolean) {
        note(`  ${database}: ${isClean ? 'released' : 'closed'}`)
        interrupt?.(failure({ code: 'ECONNRESET' }, 'closed'))
      },
    }
  }

  /** What a shard sends for itself is left out of the log. */
  function shardOf(name: string) {
    const database = { dialect, session: async () => connect(name, () => {}) }
    const shard = createShard({ scope: 'test/shop', name, database }, node.runtime.timers, 10_000)
    const run = (tx, statement) =>
      statement.literals || statement.merge
        ? tx.readLiterals(statement)
        : shard.dialect.run(tx, statement)
    return { ...shard, dialect: { ...shard.dialect, run } }
  }

  const { router, views, viewsOf } = createRouter(dialect, options, shardOf)
  const locate = (buckets) => views.filter((_, bucket) => buckets.includes(bucket))
  Object.assign(router.set, { node, timeoutMs: 10_000 })
  Object.assign(router, {
    cachedViews: locate,
    locate: async (buckets) => locate(buckets),
    confirm: () => true,
    reload: async () => false,
    refreshTables: () => undefined,
    storedTables: () => [],
    isStoredOwner: () => true,
  })
  await catalogOf(router).get()
  await setImmediate()
  return {
    router,
    views,
    viewsOf,
    connect,
    lines,
    log,
    advance,
    /** Another process has changed the schema, and this one has not noticed. */
    async migrate(next: PlannerOptions) {
      facts = factsOf(dialect, { ...options, ...next })
      await advance(3_000)
    },
  }
}
