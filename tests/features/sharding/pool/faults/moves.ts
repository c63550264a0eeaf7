/** Statements of the pool in processes that do not know that a resharding has moved their keys, or is moving them. */
import { expect, it, onTestFinished } from 'vitest'
import { rowsOf } from '../shop.ts'
import { beginAt } from '../transaction-cases.ts'
import { type Bank, databaseNames, endOf, openBank } from './bank.ts'

/** Longer than a process may trust what it knows about the buckets. */
const leaseMs = 1_000

export function moves(shared: Bank): void {
  const isPostgres = shared.engine === 'postgres'
  let count = 0
  const insert = (id) => `INSERT INTO entries (account_id, id) VALUES (${id}, ${++count})`

  it('keeps the bucket of a key in place until the transaction ends', async () => {
    const { first, real } = shared
    const id = shared.accountsIn.b[0]
    const countFree = async () =>
      (
        await rowsOf(
          real.b,
          "SELECT bucket FROM holdfast_shard_bucket WHERE state = 'owned' FOR UPDATE SKIP LOCKED",
        )
      ).length
    const all = await countFree()
    for (const before of [[], [shared.read('b')], [shared.write('a', 'x')]])
      for (const text of [shared.write('b', 'x'), insert(id), `${shared.read('b')} FOR UPDATE`]) {
        const answers = await shared.run(
          first.atomic,
          'BEGIN',
          before,
          text,
          countFree,
          'ROLLBACK',
          countFree,
        )
        expect([answers.at(-3), answers.at(-1)], text).toEqual([all - 1, all])
      }
  })

  it('loses no write and reads no row twice at any stage of a move', async () => {
    const bank = await openBank(shared.engine, shared.serverUrl)
    onTestFinished(bank.close)
    const { first, real, accountsIn } = bank
    const [moving, staying] = [accountsIn.c, accountsIn.a]
    const written: number[] = []
    const failures = (answers) => answers.filter((answer) => answer instanceof Error)
    const add = (id) => {
      written.push(count + 1)
      return insert(id)
    }
    const total = 'SELECT count(*) AS n FROM entries'
    let lastCode = 1
    await first.atomic.query(`INSERT INTO codes VALUES (${moving[0]}, 1), (${staying[0]}, 0)`)

    async function use({ atomic, advance }): Promise<void> {
      advance(leaseMs)
      const expected = written.length
      const counts = await bank.run(atomic, total, beginAt(bank, 'READ COMMITTED'), total, 'COMMIT')
      expect([counts[0], counts[3]].map((rows) => Number(rows[0]?.n))).toEqual([expected, expected])
      const answers = await bank.run(
        atomic,
        [...beginAt(bank, 'READ COMMITTED'), bank.read('c'), add(moving[0]), 'COMMIT'],
        add(moving[1]),
        ['BEGIN', add(staying[0]), add(moving.at(-1)), 'COMMIT'],
      )
      expect(failures(answers)).toEqual([])
      // A copy of the moving row may still have its old code.
      const setCode = (id, code) => `UPDATE codes SET code = ${code} WHERE account_id = ${id}`
      const changes = [
        setCode(moving[0], ++lastCode),
        setCode(staying[0], lastCode - 1),
        setCode(staying[0], lastCode),
      ]
      expect((await bank.run(atomic, changes)).map(endOf)).toEqual([
        'ok',
        'ok',
        isPostgres ? '23505' : 'ER_DUP_ENTRY',
      ])
    }

    // Each of these processes first learns of the move by its statements.
    const copy = (id) =>
      add(id).replace(/VALUES .*/, `SELECT id, ${count} FROM accounts WHERE id = ${id}`)
    const late = [
      () => [add(moving[0])],
      () => [copy(moving[1])],
      () => ['BEGIN', add(moving[0]), 'COMMIT'],
      () => ['BEGIN', add(staying[0]), add(moving[0]), 'COMMIT'],
    ]
    const unaware = []
    for (const _ of late) unaware.push(await bank.start())
    const mover = await bank.start({ isInRealTime: true })

    const stages = new Set<string>()
    let turn = Promise.resolve()
    async function visitStage(): Promise<void> {
      const text = 'SELECT DISTINCT state FROM holdfast_shard_bucket ORDER BY state'
      const stage = JSON.stringify(
        await Promise.all(databaseNames.map((name) => rowsOf(real[name], text))),
      )
      if (stages.has(stage)) return
      stages.add(stage)
      await use(first)
    }
    mover.wires.hook = async (statement) => {
      const result = await statement.send()
      if (/^COMMIT/.test(statement.text)) {
        turn = turn.then(visitStage)
        await turn.catch(() => {}) // it is thrown below
      }
      return result
    }
    const reshard = async () => {
      expect(await mover.bank.resharding.run({ databases: ['a', 'b'] })).toEqual({
        status: 'committed',
      })
      await turn
      bank.other.advance(leaseMs)
    }

    // These transactions stay open during the move. Each runs inside the one before it.
    const accounts = 'SELECT count(*) AS n FROM accounts'
    const snapshot = beginAt(bank, 'REPEATABLE READ')
    const retry = isPostgres ? '40001' : 'ER_LOCK_DEADLOCK'
    const addLate = (connection) => connection.query(add(moving[0]))
    const open = [
      [
        [...beginAt(bank, 'READ COMMITTED'), bank.read('c')],
        [accounts, addLate, 'COMMIT'],
      ],
      // An old snapshot of c and a new one of another database would both have the rows.
      [
        [...snapshot, bank.read('c')],
        [bank.read('c'), accounts],
      ],
      [[...snapshot, bank.read('c')], [bank.write('c', 'late')]],
      // No snapshot would have them.
      [[...snapshot, bank.read('a'), bank.read('b')], [bank.read('c')]],
    ]
    const answers = []
    async function around(at: number): Promise<void> {
      if (at === open.length) return reshard()
      const [before, after] = open[at]
      const all = await bank.run(bank.other.atomic, before, () => around(at + 1), after)
      expect(failures(all.slice(0, before.length + 1))).toEqual([])
      answers[at] = all.slice(before.length + 1)
    }
    await around(0)
    expect(answers.map((own) => own.map(endOf))).toEqual([
      ['ok', 'ok', 'ok'],
      ['ok', retry],
      [retry],
      [retry],
    ])
    expect([Number(answers[0][0][0].n), answers[1][0]]).toEqual([24, [{ note: '' }]])
    expect([...stages].join()).toMatch(/leaving.*frozen/)

    for (const [at, steps] of late.entries())
      expect(failures(await bank.run(unaware[at].atomic, steps()))).toEqual([])
    const stored = await Promise.all(
      databaseNames.map((name) => rowsOf(real[name], 'SELECT id FROM entries')),
    )
    expect(stored[2]).toEqual([])
    expect(
      stored
        .flat()
        .map(({ id }) => id)
        .sort((one, other) => one - other),
    ).toEqual(written)
    await bank.expectClean(first)
  })
}
