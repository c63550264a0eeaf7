/** A transaction that joins its databases one after another acts as one in a single database. */
import { expect, it } from 'vitest'
import { range, rowsOf } from '../shop.ts'
import { beginAt } from '../transaction-cases.ts'
import { type Bank, databaseNames, endOf } from './bank.ts'

let count = 0
const newNote = () => `note ${++count}`

/** Returns the steps of a transaction, and the note that each database must have after its commit. */
function randomScript(bank: Bank, seed: number) {
  let state = seed
  const pick = <Item>(items: Item[]): Item => {
    state = (state * 48_271) % 2_147_483_647
    return items[(state >> 4) % items.length]
  }
  const steps = ['BEGIN']
  const savepoints: { name: string; notes: object }[] = []
  let notes = {}
  for (const at of range(10)) {
    const action = pick([
      'write',
      'write',
      'read',
      'SAVEPOINT',
      'SAVEPOINT',
      'ROLLBACK TO',
      'ROLLBACK TO',
      'RELEASE',
    ])
    const database = pick(databaseNames)
    if (action === 'read') steps.push(bank.read(database))
    else if (action === 'write') {
      notes = { ...notes, [database]: newNote() }
      steps.push(bank.write(database, notes[database]))
    } else if (action === 'SAVEPOINT' || savepoints.length === 0) {
      savepoints.push({ name: `s${at}`, notes })
      steps.push(`SAVEPOINT s${at}`)
    } else {
      const saved = pick(savepoints)
      savepoints.length = savepoints.indexOf(saved) + (action === 'RELEASE' ? 0 : 1)
      if (action === 'ROLLBACK TO') notes = saved.notes
      steps.push(`${action} SAVEPOINT ${saved.name}`)
    }
  }
  return { steps, notes }
}

export function transactions(bank: Bank): void {
  const isPostgres = bank.engine === 'postgres'
  const ends = async (pool, ...steps) => (await bank.run(pool, ...steps)).map(endOf)
  const last = async (pool, ...steps) => (await bank.run(pool, ...steps)).at(-1)

  async function storedNotes() {
    const notes = {}
    for (const name of databaseNames)
      notes[name] = (await rowsOf(bank.real[name], `${bank.read(name)} FOR UPDATE NOWAIT`))[0].note
    return notes
  }

  it('commits what its savepoints have kept, in whichever order it meets the databases', async () => {
    for (const seed of range(25, 1_000)) {
      const { steps, notes } = randomScript(bank, seed)
      const before = await storedNotes()
      const answers = await ends(bank.first.atomic, steps, 'COMMIT')
      expect(new Set(answers), steps.join('\n')).toEqual(new Set(['ok']))
      expect(await storedNotes(), steps.join('\n')).toEqual({ ...before, ...notes })
    }
    await bank.expectClean(bank.first)
  })

  it('forgets a savepoint that was released, or rolled back over', async () => {
    const code = isPostgres ? '3B001' : 'ER_SP_DOES_NOT_EXIST'
    for (const step of [
      'RELEASE SAVEPOINT two',
      'RELEASE SAVEPOINT one',
      'ROLLBACK TO SAVEPOINT one',
    ]) {
      const steps = ['BEGIN', 'SAVEPOINT one', 'SAVEPOINT two', step, 'ROLLBACK TO SAVEPOINT two']
      expect(await last(bank.first.atomic, steps)).toMatchObject({
        code,
        message: expect.stringMatching(/two"? does not exist/),
      })
    }
  })

  it.each(['cut', 'refuse'])(
    'commits nothing or all if any statement before the commit meets %s',
    async (fault) => {
      const { wires, atomic } = bank.first
      for (let target = 1, sent = 1; sent >= target - 1; target++) {
        const note = newNote()
        sent = 0
        wires.hook = (statement) => (++sent === target ? statement[fault]() : statement.send())
        // A caller may ignore a lost connection and still commit. After an error of MySQL it must decide itself.
        const work = async (connection) => {
          for (const text of [bank.write('b', note), 'SAVEPOINT s', bank.write('a', note)])
            await connection
              .query(text)
              .catch((error) => (fault === 'cut' ? undefined : Promise.reject(error)))
        }
        let hasFailed = false
        const attempt = (connection) =>
          work(connection).catch(() => {
            hasFailed = true
          })
        const end = (connection) => {
          wires.heal()
          return connection.query(hasFailed ? 'ROLLBACK' : 'COMMIT')
        }
        const answer = endOf(await last(atomic, 'BEGIN', attempt, end))
        const shown = await bank.showing(note, true)
        // A database that was lost while it joined has no part in the transaction, and its statement has failed.
        if (answer === 'ok' && fault === 'refuse')
          expect(shown, `statement ${target}`).toBe(hasFailed ? '' : 'ab')
        if (answer !== 'ok')
          expect([answer, shown], `statement ${target}`).toEqual(['not-applied', ''])
        await bank.expectClean(bank.first, `statement ${target}`)
      }
    },
  )

  it.each(['a', 'b', 'c'])(
    'fails as a whole when it has lost its connection to %s',
    async (lost) => {
      const { wires, atomic } = bank.first
      const note = newNote()
      const steps = [bank.write('a', note), bank.write('b', note), bank.read('c')]
      const arm = async () => wires.once(lost, /accounts/, (statement) => statement.cut())
      const isUnlocked = () => bank.showing(note, true)
      const answers = await ends(
        atomic,
        'BEGIN',
        steps,
        arm,
        bank.read(lost),
        bank.write('a', note),
        'COMMIT',
        isUnlocked,
        bank.read(lost),
      )
      expect(answers.slice(5)).toEqual([...Array(3).fill('not-applied'), 'ok', 'ok'])
      expect(await bank.showing(note, true)).toBe('')
    },
  )

  it('rolls back everywhere, also when its connection is closed', async () => {
    for (const end of [['ROLLBACK'], []]) {
      const note = newNote()
      await bank.run(
        bank.first.atomic,
        'BEGIN',
        databaseNames.map((name) => bank.write(name, note)),
        end,
      )
      await bank.expectClean(bank.first)
      expect(await bank.showing(note, true)).toBe('')
    }
  })

  it.each([[['BEGIN']], [[]]])(
    'commits nothing if its connection is closed during a statement, after %j',
    async (begin) => {
      const { wires, atomic } = bank.first
      const note = newNote()
      const ids = databaseNames.map((name) => bank.accountsIn[name][0])
      const closing = (connection) => {
        wires.once('c', /^UPDATE/, (statement) =>
          statement
            .hold(async () => (isPostgres ? connection.release(true) : connection.destroy()))
            .then(statement.cut),
        )
        return connection.query(`UPDATE accounts SET note = '${note}' WHERE id IN (${ids})`)
      }
      const connection = await (isPostgres ? atomic.connect() : atomic.getConnection())
      for (const text of begin) await connection.query(text)
      await expect(closing(connection)).rejects.toThrow()
      await bank.expectClean(bank.first)
      await expect.poll(() => bank.showing(note, true)).toBe('')
    },
  )

  it('undoes a statement that fails in one of its databases', async () => {
    const { wires, atomic } = bank.first
    const ids = databaseNames.map((name) => bank.accountsIn[name][1])
    for (const isInTransaction of [false, true]) {
      const [kept, undone] = [newNote(), newNote()]
      const arm = async () =>
        wires.once('b', /^UPDATE/, (statement) =>
          statement.hold(async () => {}).then(statement.refuse),
        )
      const failing = [arm, `UPDATE accounts SET note = '${undone}' WHERE id IN (${ids})`]
      await bank.run(
        atomic,
        isInTransaction ? ['BEGIN', bank.write('c', kept), ...failing, 'COMMIT'] : failing,
      )
      expect(await bank.showing(undone, true)).toBe('')
      // Postgres aborts the whole transaction.
      expect(await bank.showing(kept)).toBe(isInTransaction && !isPostgres ? 'c' : '')
    }
    await bank.expectClean(bank.first)
  })

  it('refuses a second key in every kind of statement, unless the pool is atomic', async () => {
    const { pool, atomic } = bank.first
    const { a, b } = bank.accountsIn
    const kinds = [
      (id) => `UPDATE accounts SET note = 'x' WHERE id = ${id}`,
      (id) => `INSERT INTO entries VALUES (${id}, ${++count}, '')`,
      (id) => `DELETE FROM entries WHERE account_id = ${id}`,
      (id) => `SELECT id FROM accounts WHERE id = ${id} FOR UPDATE`,
    ]
    const unsharded = "UPDATE notes SET note = 'x'"
    const pairs = kinds.flatMap((kind, at) => [
      [kind(a[0]), kinds.at(at - 1)(a[1])],
      [kind(a[0]), kind(b[0])],
      at % 2 ? [kind(a[0]), unsharded] : [unsharded, kind(a[0])],
    ])
    for (const pair of pairs) {
      expect(await ends(pool, 'BEGIN', pair), pair.join()).toEqual(['ok', 'ok', 'invalid'])
      expect(await ends(atomic, 'BEGIN', pair), pair.join()).toEqual(['ok', 'ok', 'ok'])
    }
    expect(
      await ends(
        pool,
        'BEGIN',
        kinds.map((kind) => kind(b[0])),
      ),
    ).toEqual(Array(5).fill('ok'))
    const { message } = await last(pool, 'BEGIN', pairs[1])
    expect(message).toContain(`both the shard key ${a[0]} and the shard key ${b[0]}`)
    const serializable = await last(atomic, beginAt(bank, 'SERIALIZABLE'), pairs[1])
    expect(serializable.message).toMatch(/SERIALIZABLE transaction cannot use both/)
  })

  it.each([
    ['READ COMMITTED', 'new'],
    ['REPEATABLE READ', 'old'],
  ])('has %s in the databases that it joins later', async (level, seen) => {
    const change = (note) => () => bank.real.b.query(bank.write('b', note))
    const steps = [
      bank.write('c', 'x'),
      change('old'),
      bank.read('b'),
      change('new'),
      bank.read('b'),
    ]
    expect(await last(bank.first.atomic, beginAt(bank, level), steps)).toEqual([{ note: seen }])
  })

  it('refuses every write of a read-only transaction', async () => {
    const code = isPostgres ? '25006' : 'ER_CANT_EXECUTE_IN_READ_ONLY_TRANSACTION'
    const begin = ['START TRANSACTION READ ONLY', bank.read('a'), bank.read('b')]
    for (const table of ['accounts', 'notes', 'rates'])
      expect(
        await last(bank.first.atomic, begin, `UPDATE ${table} SET note = 'x' WHERE id = 1`),
      ).toMatchObject({ code })
    expect(await ends(bank.first.atomic, begin, 'COMMIT')).toEqual(Array(4).fill('ok'))
  })

  it('has its settings in the databases that it joins later, and leaves none behind', async () => {
    const set = (value) => (isPostgres ? `SET app.x = '${value}'` : `SET @x = '${value}'`)
    const value = isPostgres ? "current_setting('app.x')" : 'CAST(@x AS CHAR)'
    const show = (name) => bank.read(name).replace('note', `${value} AS x`)
    const answers = await bank.run(
      bank.first.atomic,
      [
        set('session'),
        'BEGIN',
        bank.write('a', 'x'),
        'SAVEPOINT s',
        set('inner'),
        show('a'),
        show('b'),
      ],
      [
        'ROLLBACK TO SAVEPOINT s',
        show('b'),
        show('c'),
        set('last'),
        bank.write('c', 'x'),
        'COMMIT',
        show('b'),
      ],
      ['BEGIN', set('undone'), 'ROLLBACK', show('c')],
    )
    const shown = answers.flatMap((rows) => rows[0]?.x ?? [])
    // No rollback undoes a SET of MySQL.
    const [restored, final] = isPostgres ? ['session', 'last'] : ['inner', 'undone']
    expect(shown).toEqual(['inner', 'inner', restored, restored, 'last', final])
    await bank.expectClean(bank.first)
  })

  it.runIf(isPostgres)(
    'defers constraints in later databases, and commits nothing if one fails',
    async () => {
      const constraint =
        'entries ADD CONSTRAINT later FOREIGN KEY (account_id) REFERENCES accounts DEFERRABLE'
      for (const name of databaseNames) await bank.real[name].query(`ALTER TABLE ${constraint}`)
      try {
        for (const order of [
          ['a', 'b'],
          ['b', 'a'],
        ]) {
          const note = newNote()
          const id = bank.accountsIn.b[1]
          const writes = {
            a: [bank.write('a', note)],
            b: [
              `INSERT INTO entries VALUES (${id}, 0, '')`,
              `DELETE FROM accounts WHERE id = ${id}`,
            ],
          }
          const steps = [
            'BEGIN',
            'SET CONSTRAINTS ALL DEFERRED',
            ...order.flatMap((name) => writes[name]),
          ]
          expect(await ends(bank.first.atomic, steps, 'COMMIT')).toEqual([
            ...Array(5).fill('ok'),
            '23503',
          ])
          expect([await bank.showing(note, true), await bank.prepared()]).toEqual(['', []])
        }
      } finally {
        await bank.reset()
        for (const name of databaseNames)
          await bank.real[name].query('ALTER TABLE entries DROP CONSTRAINT later')
      }
    },
  )
}
