/** What a session reports when a real connection is lost, and how long it waits for locks. */
import { expect, it } from 'vitest'
import { rowsOf } from '../shop.ts'
import { type Bank, endOf } from './bank.ts'

export function connections(bank: Bank): void {
  const isPostgres = bank.engine === 'postgres'
  const ends = async (pool, ...steps) => (await bank.run(pool, ...steps)).map(endOf)
  const deadlock = isPostgres ? '40P01' : 'ER_LOCK_DEADLOCK'
  const [lock, unlock] = (
    isPostgres
      ? ['pg_advisory_lock(5)', 'pg_advisory_unlock(5)']
      : ['GET_LOCK(DATABASE(), 60)', 'RELEASE_LOCK(DATABASE())']
  ).map((call) => `SELECT ${call} AS done`)

  it('never reports a write as not applied if it may have committed', async () => {
    const { wires, pool } = bank.first
    const [id] = bank.accountsIn.b
    let attempt = 0
    const writes = [
      [
        'b',
        'entries',
        (note) =>
          `INSERT INTO entries (account_id, id, note) VALUES (${id}, ${-attempt}, '${note}')`,
      ],
      ['b', 'accounts', (note) => bank.write('b', note)],
      ['a', 'notes', (note) => `UPDATE notes SET note = '${note}'`],
    ] as const
    for (const [database, table, write] of writes) {
      for (let target = 1, sent = 1; sent >= target - 1; target++) {
        const note = `lost ${++attempt}`
        sent = 0
        wires.hook = (statement) =>
          ++sent === target ? statement.send().then(statement.cut) : statement.send()
        const [end] = await ends(pool, write(note))
        wires.heal()
        const { length } = await rowsOf(
          bank.real[database],
          `SELECT 1 FROM ${table} WHERE note = '${note}'`,
        )
        expect(`${end} ${length}`, `${write(note)}, statement ${target}`).toMatch(
          /^(ok 1|not-applied 0|unknown [01])$/,
        )
        await bank.expectClean(bank.first)
      }
    }
  })

  it('reports everything as not applied while its database is down, and serves the other keys', async () => {
    const { wires, pool } = bank.first
    wires.down.add('a')
    const lost = [
      bank.read('a'),
      bank.write('a', 'x'),
      'SELECT * FROM accounts',
      'SELECT * FROM notes',
      "UPDATE notes SET note = ''",
    ]
    const served = [bank.read('b'), bank.write('b', 'x'), 'SELECT 1', 'SELECT * FROM rates']
    expect(await ends(pool, lost)).toEqual(lost.map(() => 'not-applied'))
    expect(await ends(pool, served)).toEqual(served.map(() => 'ok'))
    expect(await ends(pool, 'BEGIN', served.toReversed(), 'COMMIT')).toEqual(Array(6).fill('ok'))
  })

  it('reports a read whose connection is lost as not applied, and names the database and the cause', async () => {
    const { wires, pool } = bank.first
    for (const steps of [[bank.read('a')], ['SELECT * FROM notes'], ['BEGIN', bank.read('a')]]) {
      wires.once('a', /accounts|notes/, (statement) => statement.cut())
      expect((await bank.run(pool, steps)).at(-1)).toMatchObject({
        outcome: 'not-applied',
        message: expect.stringMatching(/"a".*ECONNRESET/),
        details: { shard: 'a' },
        cause: { code: 'ECONNRESET' },
      })
    }
  })

  it('takes a session that the server has ended for a lost connection', async () => {
    const { wires, pool } = bank.first
    const kill = isPostgres
      ? 'SELECT pg_terminate_backend(pg_backend_pid())'
      : 'KILL CONNECTION CONNECTION_ID()'
    const arm = async () =>
      wires.once('b', /accounts/, (statement) =>
        statement
          .sendInstead(kill)
          .catch((error) => (error.errno === 1317 ? statement.send() : Promise.reject(error))),
      )
    const answers = await ends(
      pool,
      'BEGIN',
      bank.write('b', 'killed'),
      arm,
      bank.read('b'),
      'COMMIT',
    )
    expect(answers.slice(3)).toEqual(['not-applied', 'not-applied'])
    await expect.poll(() => bank.showing('killed', true)).toBe('')
  })

  it('tells a session once that it has lost its advisory locks', async () => {
    const { wires, pool } = bank.first
    const arm = async () => wires.once('a', /accounts/, (statement) => statement.cut())
    const answers = await bank.run(pool, lock, arm, bank.read('a'), bank.read('b'), bank.read('b'))
    expect(answers.map(endOf)).toEqual(['ok', 'ok', 'not-applied', 'not-applied', 'ok'])
    expect(answers[3].message).toMatch(/advisory locks was lost/)
    await bank.expectClean(bank.first)
  })

  it('keeps a real connection only while it holds an advisory lock', async () => {
    const { wires, pool } = bank.first
    const flaws = () => wires.flaws()
    const answers = await bank.run(pool, lock, lock, unlock, flaws, unlock, flaws)
    expect([answers[3], answers[5]]).toEqual([['a: not returned'], []])
    await bank.run(pool, lock)
    await bank.expectClean(bank.first)
  })

  it.runIf(!isPostgres)('counts the named locks that a session really holds', async () => {
    const { wires, pool } = bank.first
    const holds = async () => (await wires.flaws()).length > 0
    const select = (...calls) => `SELECT ${calls.map((call) => call.replace('?', 'DATABASE()'))}`
    const held = (answers) => answers.filter((answer) => typeof answer === 'boolean')
    const [take, all] = ['GET_LOCK(?, 0)', 'RELEASE_ALL_LOCKS()']
    const steps = [
      select('IS_FREE_LOCK(?)'),
      select(take, take),
      unlock,
      select(all),
      select(`1 - ${take}`),
      select("RELEASE_LOCK('other')"),
      unlock,
    ]
    const answers = await bank.run(
      pool,
      steps.flatMap((step) => [step, holds]),
    )
    expect(held(answers)).toEqual([false, true, true, false, true, true, false])
  })

  it.runIf(isPostgres)(
    'does not commit after it has lost the advisory lock of its transaction',
    async () => {
      const { wires, pool } = bank.first
      const lose = async () => wires.down.add('a')
      const answers = await ends(
        pool,
        'BEGIN',
        'SELECT pg_advisory_xact_lock(6)',
        bank.write('b', 'unlocked'),
        lose,
        'COMMIT',
      )
      expect([answers.at(-1), await bank.showing('unlocked', true)]).toEqual(['not-applied', ''])
    },
  )

  it.runIf(isPostgres)(
    'keeps the advisory lock of its transaction until the writes have committed',
    async () => {
      const { wires, pool } = bank.first
      let found: unknown
      const attempt = async () => {
        found = await rowsOf(bank.real.a, 'SELECT pg_try_advisory_xact_lock(6) AS free')
      }
      wires.once('b', /^COMMIT/, (statement) => statement.hold(attempt).then(statement.send))
      await bank.run(
        pool,
        'BEGIN',
        'SELECT pg_advisory_xact_lock(6)',
        bank.write('b', 'x'),
        'COMMIT',
      )
      expect(found).toEqual([{ free: false }])
    },
  )

  it('limits lock waits in each database, but only once it has locks in two', async () => {
    const seconds = isPostgres
      ? "extract(epoch FROM current_setting('lock_timeout')::interval)"
      : '@@innodb_lock_wait_timeout'
    const show = (name) => bank.read(name).replace('note', `${seconds} AS seconds`)
    const isLimited = async (...steps) =>
      (await bank.run(bank.first.atomic, ...steps)).flatMap((rows) =>
        rows[0]?.seconds === undefined ? [] : rows[0].seconds >= 2 && rows[0].seconds <= 5,
      )
    const [a, b] = [bank.write('a', 'x'), bank.write('b', 'x')]
    expect(await isLimited('BEGIN', a, show('b'), show('a'), b, show('a'), show('b'))).toEqual([
      false,
      false,
      true,
      true,
    ])
    expect(
      await isLimited(
        'BEGIN',
        a,
        'SAVEPOINT s',
        b,
        'ROLLBACK TO SAVEPOINT s',
        b,
        show('a'),
        show('b'),
      ),
    ).toEqual([true, true])
    const shorter = isPostgres ? "SET lock_timeout = '1s'" : 'SET innodb_lock_wait_timeout = 1'
    expect(await isLimited(shorter, 'BEGIN', a, b, show('a'), show('b'))).toEqual([false, false])
    await bank.expectClean(bank.first)
  })

  it.each([
    [['a', 'b'], 5_000, 'deadlock'],
    [['a', 'b'], 0, 'timeout'],
    [['b'], 5_000, 'timeout'],
  ])(
    'reports a lock timeout with writes in %j after %i ms as %s',
    async (names, waitedMs, expected) => {
      const { first } = bank
      const [code, timeout] = isPostgres
        ? ['55P03', 'DO $$ BEGIN RAISE lock_not_available; END $$']
        : ['ER_LOCK_WAIT_TIMEOUT', "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205"]
      const arm = async () =>
        first.wires.once('b', /^UPDATE/, (statement) => {
          first.advance(waitedMs)
          return statement.sendInstead(timeout)
        })
      const writes = names.map((name) => bank.write(name, 'waited'))
      const answers = await ends(first.atomic, 'BEGIN', writes, arm, writes.at(-1), 'COMMIT')
      expect(answers.at(-2)).toBe(expected === 'timeout' ? code : deadlock)
      // A timeout of MySQL undoes only its statement.
      const isKept = !isPostgres && expected === 'timeout'
      expect(await bank.showing('waited', true)).toBe(isKept ? names.join('') : '')
      for (const name of names) await first.pool.query(bank.write(name, ''))
    },
  )

  const conflicts = isPostgres
    ? ['40P01', '40001'].map((code) => [code, `DO $$ BEGIN RAISE SQLSTATE '${code}'; END $$`])
    : Object.entries({ ER_LOCK_DEADLOCK: 1213, ER_CHECKREAD: 1020 }).map(([code, errno]) => [
        code,
        `SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = ${errno}`,
      ])
  it.each(conflicts)(
    'repeats a write that fails with %s, unless its session keeps locks',
    async (code, fail) => {
      const { wires, atomic, events } = bank.first
      const ids = [bank.accountsIn.a[0], bank.accountsIn.b[0]]
      const write = `UPDATE accounts SET note = CONCAT(note, '+') WHERE id IN (${ids})`
      const failing = (times: number) => async () => {
        let left = times
        wires.hook = ({ database, text, send, sendInstead }) =>
          database === 'b' && /^UPDATE accounts/.test(text) && left-- > 0
            ? sendInstead(fail)
            : send()
      }
      await atomic.query(`UPDATE accounts SET note = '' WHERE id IN (${ids})`)
      expect((await ends(atomic, failing(2), write)).at(-1)).toBe('ok')
      expect(events.filter(({ event }) => event === 'shardStatementRepeated')).toHaveLength(2)
      expect((await ends(atomic, failing(Number.POSITIVE_INFINITY), write)).at(-1)).toBe(code)
      expect((await ends(atomic, failing(1), 'BEGIN', write, 'ROLLBACK')).at(-2)).toBe(code)
      expect((await ends(atomic, failing(1), lock, write, unlock)).at(-2)).toBe(code)
      expect(await bank.showing('+', true)).toBe('ab')
      await bank.expectClean(bank.first)
    },
  )
}
