/**
 * A fixture for every engine: orders whose projection writes a line and an audit entry for each event. The entries stand for
 * everything that joins `tx`.
 */
import { expect } from 'vitest'
import { aggregate, auditLog, projection } from '../../../../../src/api/data.ts'
import { join } from '../../../../../src/api/primitives.ts'

/** `stage` has `database`, `ask(sql)`, `pause(ms)`, `newNode(options)`, and `line`, the name of a table of its own. */
export function shop(stage) {
  const { database, ask, pause, line } = stage
  const events = []
  const placed = []
  const observe = [{ event: (name, fields) => events.push({ name, ...fields }) }]
  const counter = { initial: 0, apply: (count) => count + 1 }
  const run = (tx, text, ...values) =>
    join(tx, function* () {
      yield { text, values }
    })
  const columns = '(label VARCHAR(100) PRIMARY KEY, owner VARCHAR(100), version INT)'
  let log: ReturnType<typeof auditLog>

  /** @param options those of the projection, `before(label, context)`, which may throw, the aggregates' `form` and the node's `runtime`. */
  function define({ version = 1, before, form, runtime, sources = ['order'], ...options } = {}) {
    const node = stage.newNode({ observe, ...(runtime && { runtime }) })
    const [orders, payments] = ['order', 'payment'].map((name) =>
      aggregate(node, name, { ...counter, ...form }),
    )
    const receipts = auditLog(node, 'receipts')
    const from = sources.map((name) => (name === 'order' ? orders : payments))
    const lines = projection(node, 'lines', {
      from: from.length === 1 ? from[0] : from,
      into: database,
      version,
      tables: { [line]: (name) => `CREATE TABLE ${name} ${columns}` },
      apply(tx, label, key, tables, context) {
        before?.(label, context)
        const insert = `INSERT INTO ${tables[line]} (label, owner, version) VALUES (?, ?, ?)`
        const inserted = run(tx, insert, label, key, version)
        const send = () => receipts.append(tx, { label })
        return inserted instanceof Promise ? inserted.then(send) : send()
      },
      erase: (tx, key, tables) => run(tx, `DELETE FROM ${tables[line]} WHERE owner = ?`, key),
      ...options,
    })
    /** The event is a label such as `ann 2`. */
    async function place(key, to = orders, settings = {}) {
      const prefix = to === orders ? key : `paid ${key}`
      const { position, state } = await to.run(key, (n) => [`${prefix} ${n + 1}`], settings)
      placed.push(`${prefix} ${state}`)
      return position
    }
    const show = async (key, to) => lines.wait(await place(key, to))
    log = receipts
    return { node, orders, payments, lines, place, show }
  }

  async function start(options) {
    const own = define(options)
    await own.node.start()
    return own
  }
  async function until(holds) {
    for (let round = 0; !(await holds()); round += 1) {
      if (round === 3_000) throw new Error(`never true: ${holds}\n${JSON.stringify(events)}`)
      await pause(20)
    }
  }
  const rows = () => ask(`SELECT * FROM ${line}`)
  const labels = async () => (await rows()).map(({ label }) => label).sort()
  /** In the order of their commits. It reads through the latest process. */
  async function sent() {
    const found = []
    for await (const { entry } of log.list()) found.push(entry.label)
    return found
  }
  const hasVersion = async (version) => {
    const found = await rows()
    return found.length > 0 && found.every((row) => row.version === version)
  }
  async function expectExact(expected = placed) {
    expect(await labels()).toEqual(expected.toSorted())
    expect((await sent()).sort()).toEqual(expected.toSorted())
  }
  const listTables = {
    sqlite: 'SELECT name FROM sqlite_master',
    postgres: 'SELECT tablename AS name FROM pg_tables',
    mysql: 'SELECT table_name AS name FROM information_schema.tables',
  }[database.dialect]
  const rebuildTables = async () =>
    (await ask(listTables))
      .map(({ name }) => String(name))
      .filter((name) => name.startsWith(`${line}_rebuild`))
  const named = (name) => events.filter((event) => event.name === name)
  return {
    ...stage,
    define,
    start,
    until,
    labels,
    sent,
    hasVersion,
    expectExact,
    named,
    rebuildTables,
    placed,
    run,
    columns,
  }
}

export const failsOn =
  (...labels) =>
  (label) => {
    if (labels.includes(label)) throw new Error(`poison in ${label}`)
  }
