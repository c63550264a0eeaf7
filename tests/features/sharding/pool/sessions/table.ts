/** Scripts for one session on scripted databases. Each states how its statements end, and a file in `recorded` has the transcript. */
import { expect, it } from 'vitest'
import { createSession } from '../../../../../src/features/sharding/pool/session.ts'
import { sqlClients } from '../../../../../src/features/sharding/sql/pool/clients.ts'
import { loadParser } from '../../../../../src/features/sharding/sql/syntax/parser.ts'
import { type Dialect, numbered, type PlannerOptions } from '../../plans/planner.ts'
import { dialectsOf, expectRecorded, forDialect } from '../../plans/recorded.ts'
import { type Answer, errorLine, openScripted } from '../../plans/scripted.ts'

type Controls = Awaited<ReturnType<typeof openSession>>
type Action = (controls: Controls) => unknown

/** `meanwhile` runs while the statement waits. */
type Step =
  | string
  | Action
  | { readonly text: string; readonly values?: unknown[]; readonly meanwhile?: Action }

export interface Script {
  readonly steps: readonly Step[]
  /** For each statement `ok`, the outcome of Holdfast's error, or the code of a database's. */
  readonly ends: string | Partial<Record<Dialect, string>>
  readonly answers?: readonly Answer[]
  readonly pool?: object
  readonly shop?: PlannerOptions
}

export const bucketIs = (bucket: number, state: string, times?: number): Answer => [
  new RegExp(`bucket IN \\(${bucket}\\)`),
  [{ bucket, state, move_id: 'move' }],
  times,
]

const usual: Answer[] = [
  bucketIs(0, 'owned'),
  bucketIs(1, 'owned'),
  [/current_setting\('transaction_isolation'\) AS level/, [{ level: 'read committed' }]],
  [/AS level/, [{ level: 'REPEATABLE-READ' }]],
  [/format\(.*AS v0/, [{ v0: "'x'" }]],
  [/ AS v0/, { rows: [[Buffer.from('50')]], fields: [{ name: 'v0', columnType: 246 }] }],
  [/SELECT version/, [{ version: 1 }]],
]

/** The real ones are tested with the drivers. Here each step of a branch is one word. */
function branchStore(name: string, { connect }) {
  const beside = (text: string) => connect(name).ask(`beside: ${text}`)
  return {
    prepares: true,
    check: async () => {},
    note: async (_, record) => (await beside(`decide ${record}`))[0]?.note ?? record,
    finish: async (_, outcome) => (await beside(`finish ${outcome}`))[0]?.status ?? outcome,
    branchOn: async ({ ask }, id) => ({
      id,
      begin: () => ask(`branch ${id.key.split('-').at(-1)} begins, and ${id.label[0]} decides`),
      prepare: () => ask('branch prepare'),
      commitOnePhase: () => ask('branch commit in one phase'),
      rollback: () => ask('branch rollback'),
      finish: (outcome) => ask(`branch ${outcome}`),
    }),
  }
}

async function openSession(dialect: Dialect, { answers = [], pool, shop = {} }: Script) {
  const scripted = await openScripted(dialect, shop, [...answers, ...usual])
  const { router, connect } = scripted
  const { set } = router
  for (const { name, database } of set.shards.values())
    Object.assign(database, {
      session: async () => connect(name),
      branches: () => branchStore(name, scripted),
    })
  const parse = await loadParser(dialect)
  const opened = (value) => Object.assign(async () => value, { current: value })
  const context = {
    set,
    open: opened(router),
    // Copies, because facts are cached by statement.
    parser: opened((text) => parse(text).map((statement) => ({ ...statement }))),
    engine: dialect,
    client: sqlClients[dialect],
    isAtomic: false,
    forMigrations: false,
    home: set.shards.get('a'),
    movingBuckets: new Set(),
    ...pool,
  }
  return { ...scripted, context, session: createSession(context) }
}

/** The fence and its wrappers are the same in every script. */
const abridged = (line: string) =>
  line
    .replace(/\/\*M!100618 .*?\*\/ ?/, 'at the newest rows: ')
    .replace(
      /SELECT bucket,state,move_id(.*?) FROM .*? bucket IN \((.*?)\).*/,
      (_, guard, buckets) => `lock bucket ${buckets}${guard && ', and set the guard'}`,
    )
    .replace(/SELECT format\(.* FROM \((.*)\) AS found/, '$1')

async function record(name: string, script: Script, dialect: Dialect) {
  const controls = await openSession(dialect, script)
  const { session, lines, log, advance } = controls
  const ends: string[] = []
  for (const step of script.steps) {
    if (typeof step === 'function') {
      await step(controls)
      continue
    }
    const { text, meanwhile, ...request } = typeof step === 'string' ? { text: step } : step
    log(text)
    const ending = session.execute({ values: [], ...request, text: numbered(dialect, text) }).then(
      (result) => [
        'ok',
        [result]
          .flat()
          .map((one) => one?.command ?? '')
          .join(' ')
          .trim(),
      ],
      (error) => [error.outcome ?? error.code ?? error.stack, errorLine(error)],
    )
    if (meanwhile) await advance(0).then(() => meanwhile(controls))
    const [end, detail] = await ending
    ends.push(end)
    if (detail) log(`  → ${detail} (${session.status})`)
  }
  await session.close()
  expect(ends.join(' '), `${dialect}: ${name}`).toBe(forDialect(script.ends, dialect))
  return lines.map(abridged)
}

export function sessionTable(name: string, scripts: Record<string, Script>): void {
  const cases = Object.entries(scripts).map(([title, script]) => ({
    title,
    dialects: dialectsOf(script.ends),
    record: (dialect) => record(title, script, dialect),
  }))
  it(name, () => expectRecorded(name, cases))
}
