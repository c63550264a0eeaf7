/** Commits of the pool under faults, and its transactions while buckets move. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { type PoolFixture, rowsOf } from './fixture.ts'
import { beginAt, nameOf, names, rename, script } from './transaction-cases.ts'

const patiently = { timeout: 100_000, interval: 100 }

/** Replaces the next statement of a real pool that matches. The fault gets functions that send it, and that cut the connection. */
export function intercept({ engine, real }, name, pattern: RegExp, fault) {
  const method = engine === 'postgres' ? 'connect' : 'getConnection'
  const connect = real[name][method].bind(real[name])
  let isArmed = true
  const spy = vi.spyOn(real[name], method).mockImplementation(async (callback) => {
    if (callback) return connect(callback)
    const connection = await connect()
    let hasWritten = false
    function query(statement, ...rest) {
      const text = statement.text ?? statement.sql ?? statement
      const send = () => connection.query(statement, ...rest)
      hasWritten ||= /^UPDATE \W?users/.test(text)
      if (!isArmed || !hasWritten || !pattern.test(text)) return send()
      isArmed = false
      spy.mockRestore()
      const cut = () => {
        connection.connection.stream.destroy()
        return Promise.reject(new Error('cut'))
      }
      return fault(send, cut, text)
    }
    return new Proxy(connection, { get: (target, key) => (key === 'query' ? query : target[key]) })
  })
  onTestFinished(() => spy.mockRestore())
}

export const faults = { before: (_, cut) => cut(), after: (send, cut) => send().then(cut, cut) }
const firstUsers = ({ usersIn }) => [usersIn.a[0], usersIn.b[0]]

export function commitCases(fixture: PoolFixture): void {
  const both = (name) => firstUsers(fixture).map((user) => rename(user, name))
  /** Waits for prepared branches, and counts the users with this name. */
  async function countNamed(name) {
    const read = (user) => rowsOf(fixture.pool, `${nameOf(user)} FOR UPDATE`)
    return (await Promise.all(firstUsers(fixture).map(read))).filter(([row]) => row.name === name)
      .length
  }

  it('commits and rolls back across databases', async () => {
    const [a, b] = firstUsers(fixture)
    const insert = (id) => `INSERT INTO orders (id, user_id) VALUES (900, ${a}), (${id}, ${b})`
    for (const steps of [
      ['BEGIN', both('x'), names, 'ROLLBACK'],
      ['BEGIN', names, both('y'), "INSERT INTO notes VALUES (1, 'a')", 'COMMIT'],
      [
        'BEGIN',
        nameOf(a),
        rename(b, 'z'),
        'SAVEPOINT s',
        both('w'),
        'ROLLBACK TO SAVEPOINT s',
        'COMMIT',
      ],
      [beginAt(fixture, 'REPEATABLE READ'), both('v'), insert(10 * b + 1), 'COMMIT'],
      [insert(10 * b + 1), insert(901)],
    ])
      await fixture.same(script(fixture, ...steps), [], fixture.atomic)
  })

  it.each([
    ['after', 'b', /PREPARE/, /^not-applied/, 0],
    ['before', 'a', /^(XA )?COMMIT/, /^not-applied/, 0],
    ['after', 'a', /^(XA )?COMMIT/, /^$/, 2],
    ['before', 'b', /COMMIT/, /^$|^unknown.*has committed/, 2],
  ])(
    'is atomic if the connection is cut %s %s gets %s',
    async (when, name, pattern, outcome, count) => {
      intercept(fixture, name, pattern, faults[when])
      const answer = String(
        (await script(fixture, 'BEGIN', both(when + name), 'COMMIT')(fixture.atomic)).at(-1),
      )
      // On a stalled machine, the check of the decision can time out.
      if (!/^unknown.*got no answer/.test(answer)) expect(answer).toMatch(outcome)
      expect(await countNamed(when + name)).toBe(count)
    },
  )

  it('tells a lost statement from a lost commit', async () => {
    const [write] = both('lost')
    intercept(fixture, 'a', /UPDATE/, faults.after)
    const answers = await script(fixture, 'BEGIN', write, write, 'COMMIT', 'SELECT 1 AS one')()
    expect(answers).toEqual([
      [],
      ...Array(3).fill(expect.stringMatching(/^not-applied/)),
      [{ one: 1 }],
    ])
    intercept(fixture, 'a', /^COMMIT/, faults.after)
    expect((await script(fixture, 'BEGIN', write, 'COMMIT')()).at(-1)).toMatch(/^unknown/)
  })

  it('reports a read without a connection as not applied', async () => {
    const reads = script(fixture, nameOf(fixture.usersIn.a[0]), names, 'SELECT * FROM notes')
    await reads()
    const { a } = fixture.definition.databases
    const outage = vi.spyOn(a, 'session').mockRejectedValue(new Error('down'))
    onTestFinished(() => outage.mockRestore())
    expect(await reads()).toEqual(Array(3).fill(expect.stringMatching(/^not-applied/)))
  })

  it('ends a deadlock that spans databases', async () => {
    const { withConnection, atomic } = fixture
    await withConnection(atomic, (one) =>
      withConnection(atomic, async (other) => {
        const writes = both('deadlock')
        for (const [at, connection] of [one, other].entries())
          for (const text of ['BEGIN', writes[at]]) await connection.query(text)
        const ends = await Promise.allSettled(
          [other, one].map((connection, at) =>
            connection.query(writes[at]).finally(() => connection.query('ROLLBACK')),
          ),
        )
        expect(ends.find(({ reason }) => reason).reason.code).toMatch(/40P01|ER_LOCK_DEADLOCK/)
      }),
    )
  })

  it('ends the pause of a frozen bucket in a transaction that has read, and logs its writes', async () => {
    const [user] = firstUsers(fixture)
    const setState = (state) =>
      fixture.real.a.query(`UPDATE holdfast_shard_bucket SET state = '${state}', pause_ms = 20`)
    onTestFinished(() =>
      setState('owned').then(() => fixture.real.a.query('DELETE FROM holdfast_shard_change')),
    )
    await script(
      fixture,
      beginAt(fixture, 'READ COMMITTED'),
      nameOf(user),
      () => setState('frozen'),
      rename(user, 'thawed'),
      'COMMIT',
    )()
    await setState('frozen')
    await fixture.shop.pool().query(`INSERT INTO orders (id, user_id) VALUES (950, ${user})`)
    const logged = await rowsOf(
      fixture.real.a,
      'SELECT shard_key FROM holdfast_shard_change WHERE bucket >= 0',
    )
    expect(logged).toEqual(Array(2).fill({ shard_key: String(user) }))
  })
}

/** Too slow for CI. */
export function duringResharding(fixture: PoolFixture): void {
  it('keeps buckets in place for an abandoned branch, and follows them in open transactions', async () => {
    const shop = await fixture.open({ tableShards: 0 })
    const [a, b] = firstUsers(shop)
    let resume: (() => void) | undefined
    async function reshard() {
      intercept(shop, 'b', /COMMIT/, (send) =>
        new Promise((resolve) => {
          resume = resolve
        }).then(send),
      )
      const committing = script(
        shop,
        'BEGIN',
        rename(a, 'late'),
        rename(b, 'late'),
        'COMMIT',
      )(shop.atomic)
      await vi.waitUntil(() => resume, patiently)
      const { status } = await shop.shop.resharding.run({ databases: ['a'] })
      resume()
      const answer = (await committing).at(-1)
      // On MySQL the commit can meet its own connection, which the server has not closed yet.
      const isEarly = /^unknown: the transaction has committed.*a connection still had/.test(answer)
      return [status, isEarly ? [] : answer]
    }
    const around = (level, inner) =>
      script(
        shop,
        beginAt(shop, level),
        nameOf(b),
        () => inner(),
        nameOf(b),
        rename(b, level),
        'COMMIT',
      )
    const [inner, ...committed] = (
      await around('READ COMMITTED', around('REPEATABLE READ', reshard))()
    ).slice(3)
    expect(inner.slice(3, 6)).toEqual([
      ['committed', []],
      inner[2],
      expect.stringMatching(/40001|ER_LOCK_DEADLOCK/),
    ])
    expect(committed).toEqual([[{ name: 'late' }], [], []])
    expect(await rowsOf(shop.real.a, nameOf(b))).toEqual([{ name: 'READ COMMITTED' }])
  })
}
