/** Work that has committed with the user's own rows is copied or relayed, or the move refuses. */
import { job } from 'holdfast/jobs'
import pg from 'pg'
import { test } from 'vitest'
import { ensureSchema } from '../../../src/core/runtime/migrations/sql-target.ts'
import { textOf } from '../../../src/core/sql/join/runner.ts'
import { workflowStepSchema } from '../../../src/features/jobs/workflow/transactions/step-table.ts'
import { joinedSchemas } from '../../../src/tools/migrations/catalogue.ts'
import { addressIn, move, storeFactory, suiteOn, withNode } from './stores.ts'

const newStore = storeFactory()

/** The node is never started, so nothing relays the job. */
async function leaveInOutbox(jobs, database): Promise<void> {
  const tx = new pg.Client(database.store)
  await tx.connect()
  await tx.query('BEGIN')
  const options = { database: (await addressIn(database)).driver }
  await withNode(jobs, (node) => job(node, 'mail').beginIn(tx, 'ada', { id: 'a' }), options)
  await tx.query('COMMIT')
  await tx.end()
}

async function runMail(node) {
  const mail = job(node, 'mail')
  mail.consume((to) => to)
  await node.start()
  return (await mail.wait('a')).result
}

suiteOn(['postgres'], 'an outbox', () => {
  test('of the target is relayed', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('postgres')]
    await leaveInOutbox(from, to)
    await move(from, to)
    expect(await withNode(to, runMail)).toBe('ada')
  })

  test('of the source stops the move, unless the source stays the database', async ({ expect }) => {
    const [from, to] = [await newStore('postgres'), await newStore('sqlite')]
    await leaveInOutbox(from, from)
    await expect(move(from, to)).rejects.toThrow(/outbox "holdfast-jobs".*--ports jobs,/)
    await move(from, to, { ports: ['jobs'] })
    expect(await withNode(to, runMail, { database: (await addressIn(from)).driver })).toBe('ada')
  })
})

const query = (store, text, values = []) =>
  withNode(store, async (node) => {
    const database = await node.port('database')
    await ensureSchema(node, database, workflowStepSchema)
    return (await database.run({ text, values })).rows
  })

function insert(store, rows) {
  const values = rows.map(() => "(?, ?, 'run', 1, ?, 1800000000000)").join(', ')
  return query(store, `INSERT INTO holdfast_workflow_step VALUES ${values}`, rows.flat())
}

/** For each table: its schema, its columns, and a row of a namespace that is at step 1 or 2. */
const markers = {
  inbox: ['inbox', 'inbox, id, at', (space, id, step) => [`${space}/a`, id, step]],
  effects: [
    'participant',
    'scope, id, state, result, at_ms',
    (space, id, step) => [
      `${space}/a`,
      id,
      step === 1 ? 'applied' : 'confirmed',
      `"🙂${step}"`,
      4e15 - step,
    ],
  ],
  answer: [
    'idempotency',
    'id, request, answer, forget_at',
    (space, id, step) => [`${space}/${id[0]}`, id, `"🙂${step}"`, step],
  ],
  sequence: ['gapless-sequence', 'name, number', (space, id, step) => [`${space}/${id}`, step]],
} as const

/** Adds these to each table. @returns all rows. */
const addMarkers = (store, items) =>
  withNode(store, async (node) => {
    const database = await node.port('database')
    const all = []
    for (const [table, [schema, columns, rowOf]] of Object.entries(markers)) {
      const rows = items.map((item) => rowOf(...item))
      if (rows.length > 0) {
        await ensureSchema(node, database, joinedSchemas[schema])
        const text = `INSERT INTO holdfast_${table} (${columns}) VALUES ${rows.map((row) => `(${row.map(() => '?')})`)}`
        await database.run({ text, values: rows.flat() })
      }
      const stored = await database.run({
        text: `SELECT ${columns} FROM holdfast_${table}`,
        values: [],
      })
      all.push(...stored.rows.map((row) => Object.values(row).map(textOf).join()))
    }
    return all.sort()
  })

for (const kind of ['postgres-schema', 'mariadb', 'mysql'] as const) {
  suiteOn([kind], `markers and the records of flow.transaction on ${kind}`, () => {
    test('are copied in and out, and replace no result', async ({ expect }) => {
      const [first, second, third] = [
        await newStore('sqlite'),
        await newStore(kind),
        await newStore('sqlite'),
      ]
      const many = Array.from({ length: 600 }, (_, at) => ['shop/pay', `ä${at}`, `"🙂${at}"`])
      await withNode(first, (node) => job(node, 'mail').begin('ada'))
      await insert(first, [...many, ['shop/pay', 'done', ''], ['shop2/pay', 'foreign', '1']])
      await insert(second, [
        ['shop/pay', 'done', '7'],
        ['shop/pay', 'ä0', ''],
      ])
      const items = many.map(([, id]) => ['shop', id, 2])
      await addMarkers(first, [...items, ['shop', 'done', 1], ['shop2', 'foreign', 1]])
      await addMarkers(second, [
        ['shop', 'done', 2],
        ['shop', 'ä0', 1],
      ])
      expect((await move(first, second)).leftovers).toEqual([])
      await move(second, third)
      expect(await addMarkers(third, [])).toEqual(
        await addMarkers(await newStore('sqlite'), [...items, ['shop', 'done', 2]]),
      )
      const rows = await query(third, 'SELECT scope, id, result FROM holdfast_workflow_step')
      expect(rows.map((row) => Object.values(row).map(textOf)).sort()).toEqual(
        [...many, ['shop/pay', 'done', '7']].sort(),
      )
    })
  })
}
