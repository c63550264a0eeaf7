/** A job or message must not be visible before the rows that its transaction wrote to another database. */
import { setTimeout } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { faults, intercept } from './commit-cases.ts'
import { type PoolFixture, rowsOf } from './fixture.ts'
import { nameOf, rename, script } from './transaction-cases.ts'

const patiently = { timeout: 100_000, interval: 50 }
let count = 0

/** Writes to `b`, and to one of Holdfast's tables in `a`. */
function transactionOf(fixture: PoolFixture, first: string, ...more: string[]) {
  const id = `ordered ${++count}`
  const [[a], [b]] = [fixture.usersIn.a, fixture.usersIn.b]
  const own = `INSERT INTO holdfast_branch VALUES ('${id}', '', ${Date.now()})`
  const writes = [own, rename(a, id), rename(b, id)]
  const steps = ['BEGIN', first === 'a' ? writes : writes.toReversed(), more, 'COMMIT']
  return {
    commit: async () => String((await script(fixture, ...steps)(fixture.atomic)).at(-1)),
    /** The databases that show it. With a lock, it waits for prepared branches. */
    async shownIn(lock = '') {
      const [inA] = await rowsOf(fixture.real.a, nameOf(a) + lock)
      const [inB] = await rowsOf(fixture.real.b, nameOf(b) + lock)
      return (inA.name === id ? 'a' : '') + (inB.name === id ? 'b' : '')
    },
  }
}

export function commitOrderCases(fixture: PoolFixture): void {
  it.each(['a', 'b'])('commits its own tables last if %s began first', async (first) => {
    const { commit, shownIn } = transactionOf(fixture, first)
    const seen = []
    for (const name of ['a', 'b'])
      intercept(fixture, name, /COMMIT/, async (send) => {
        seen.push(await shownIn())
        return send()
      })
    const answer = await commit()
    expect(seen).not.toContain('a')
    // On a stalled machine, the decision can time out.
    expect(await shownIn(' FOR UPDATE')).toMatch(/got no answer/.test(answer) ? /^(ab)?$/ : /ab/)
  })
}

/** These wait for recovery, which is too slow for CI. */
export function commitOrderUnderFaults(fixture: PoolFixture): void {
  const decision = /INTO holdfast_branch.*VALUES \([?$]/
  const steps = [
    ['a', 'a', /PREPARE/, '', ''],
    ['a', 'b', /PREPARE/, '', ''],
    ['a', 'a', decision, 'ab', 'ab'],
    ['a', 'b', /COMMIT/, 'ab', 'ab'],
    ['a', 'a', /COMMIT/, 'ab', 'ab'],
    ['b', 'a', /PREPARE/, '', ''],
    ['b', 'b', decision, '', ''],
    ['b', 'b', /COMMIT/, '', 'ab'],
    ['b', 'a', /COMMIT/, 'ab', 'ab'],
  ] as const
  it.each(
    steps.flatMap(([first, name, pattern, before, after]) => [
      [first, 'before', name, pattern, before],
      [first, 'after', name, pattern, after],
    ]),
  )('keeps the order with %s first, cut %s %s gets %s', async (first, when, name, pattern, end) => {
    const { commit, shownIn } = transactionOf(fixture, first)
    const seen = []
    intercept(fixture, name, pattern, async (send, cut) => {
      seen.push(await shownIn())
      return faults[when](send, cut)
    })
    expect(await commit()).toMatch(end ? /^$|^unknown/ : /^not-applied|got no answer/)
    seen.push(await shownIn())
    expect(seen).toEqual(Array(2).fill(expect.not.stringMatching(/^a$/)))
    expect(await shownIn(' FOR UPDATE')).toBe(end)
  })

  it('keeps the order in recovery while the other database is down', async () => {
    const { commit, shownIn } = transactionOf(fixture, 'a')
    const method = fixture.engine === 'postgres' ? 'connect' : 'getConnection'
    let outage: ReturnType<typeof vi.spyOn>
    onTestFinished(() => outage?.mockRestore())
    intercept(fixture, 'b', /COMMIT/, (_, cut) => {
      outage = vi.spyOn(fixture.real.b, method).mockRejectedValue(new Error('down'))
      return cut()
    })
    expect(await commit()).toMatch(/^unknown.*has committed/)
    await setTimeout(15_000) // several scans
    outage.mockRestore()
    expect(await shownIn()).not.toBe('a')
    const events = vi.spyOn(fixture.node.observer, 'event')
    onTestFinished(() => events.mockRestore())
    const positions = () =>
      events.mock.calls.flatMap(([name, fields]) =>
        name === 'branchRecovered' ? /-(\d):/.exec(fields.branch)[1] : [],
      )
    await expect.poll(() => positions().sort(), patiently).toEqual(['1', '2'])
    expect(await shownIn()).toBe('ab')
  })

  it('rolls back if a recovery has decided first', async () => {
    const { commit, shownIn } = transactionOf(fixture, 'a')
    intercept(fixture, 'b', /PREPARE/, async (send, _, text) => {
      const [, id] = /'(hfs-[^']*)-2'/.exec(text)
      await fixture.real.a.query(
        `INSERT INTO holdfast_branch VALUES ('${id}', 'rolled-back', ${Date.now()})`,
      )
      return send()
    })
    expect(await commit()).toMatch(/^not-applied.*recovery/)
    expect(await shownIn(' FOR UPDATE')).toBe('')
  })

  it.runIf(fixture.engine === 'postgres')(
    'keeps working under a role and search path',
    async () => {
      const settings = ['SET LOCAL ROLE pg_monitor', 'SET LOCAL search_path = pg_catalog']
      const { commit, shownIn } = transactionOf(fixture, 'a', ...settings)
      expect([await commit(), await shownIn()]).toEqual(['', 'ab'])
    },
  )

  it.runIf(fixture.engine !== 'postgres')('keeps named locks after a deadlock in XA', async () => {
    const { withConnection, atomic } = fixture
    const writes = fixture.usersIn.a.slice(0, 2).map((user) => rename(user, 'deadlock'))
    await withConnection(atomic, (one) =>
      withConnection(atomic, async (other) => {
        for (const [at, connection] of [one, other].entries())
          for (const text of [`SELECT GET_LOCK('xa ${at}', 0)`, 'BEGIN', writes[at]])
            await connection.query(text)
        const ends = await Promise.allSettled([one.query(writes[1]), other.query(writes[0])])
        expect(ends.find(({ reason }) => reason).reason.code).toBe('ER_LOCK_DEADLOCK')
        for (const connection of [one, other]) {
          expect(await rowsOf(connection, 'SELECT RELEASE_ALL_LOCKS() AS n')).toEqual([{ n: 1 }])
          await connection.query('ROLLBACK')
        }
      }),
    )
  })
}
