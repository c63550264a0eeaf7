/** What a recovery does with prepared branches, also while their commit is still under way. */
import { expect, it, onTestFinished } from 'vitest'
import { rowsOf } from '../shop.ts'
import { type Bank, endOf } from './bank.ts'
import { transactionOf } from './commit-sweep.ts'

const dayMs = 86_400_000
const decision = /holdfast_branch \(.*\([?$]/
const preparedCommit = /^(XA COMMIT .*\d|COMMIT PREPARED .*)$/

export function recovery(bank: Bank): void {
  const preparedIn = async () => (await bank.prepared()).map((one) => one.database).sort()
  const commit = async (steps) => endOf((await bank.run(bank.first.atomic, steps, 'COMMIT')).at(-1))

  /** The process crashes before the database gets a statement that matches. */
  async function abandon(shape: string, database: string, pattern: RegExp) {
    const { wires } = bank.first
    const transaction = transactionOf(bank, shape)
    wires.once(database, pattern, (statement) => statement.hold(wires.crash).then(statement.cut))
    expect(await commit(transaction.steps)).not.toBe('ok')
    return transaction
  }

  it.each([
    ['committed', 'b', preparedCommit, 'ab'],
    ['rolled-back', 'a', decision, ''],
  ])('reports a branch as %s within 6 seconds, but not at first sight', async (status, ...rest) => {
    const [database, pattern, end] = rest
    const { other } = bank
    await other.scan()
    const { shown } = await abandon('a b', database, pattern)
    for (const left of [['b'], []]) {
      other.advance(3_000)
      await other.wires.settle()
      expect(await preparedIn()).toEqual(left)
    }
    expect(await shown(true)).toBe(end)
    expect(other.events.filter(({ event }) => event === 'branchRecovered')).toEqual([
      expect.objectContaining({ name: 'bank', status, branch: expect.stringMatching(/^hfs-/) }),
    ])
  })

  it('ends its own branches when the database is back', async () => {
    const { shown } = await abandon('a b', 'b', preparedCommit)
    bank.first.wires.heal()
    await bank.first.scan(2)
    expect(await shown(true)).toBe('ab')
  })

  it('ends the branches of a commit that failed while it prepared', async () => {
    const { shown } = await abandon('a b', 'a', decision)
    bank.first.wires.heal()
    await bank.first.scan(2)
    expect(await shown(true)).toBe('')
  })

  it.each(['a b c', 'job b c'])(
    'leaves a slow commit of its own process alone: %s',
    async (shape) => {
      const { first } = bank
      const { steps, shown, whole } = transactionOf(bank, shape)
      first.wires.once('c', /PREPARE/, (statement) =>
        statement.hold(() => first.scan(3)).then(statement.send),
      )
      expect([await commit(steps), await shown(true)]).toEqual(['ok', whole])
    },
  )

  it.each([
    ['a b c', 'a'],
    ['b job c', 'b'],
    ['job b c', 'a'],
  ])('rolls back %s if another process has decided so first', async (shape, decider) => {
    const { steps, shown } = transactionOf(bank, shape)
    bank.first.wires.once('c', /PREPARE/, async (statement) => {
      const [, id] = /'(hfs-[^':]*)-\d+[':]/.exec(statement.text.split('PREPARE').at(-1))
      await bank.real[decider].query(
        `INSERT INTO holdfast_branch VALUES ('${id}', 'rolled-back', ${Date.now()})`,
      )
      return statement.send()
    })
    expect([await commit(steps), await shown(true)]).toEqual(['not-applied', ''])
    await bank.expectClean(bank.first)
  })

  it.each([
    [2, 'ok', 1],
    [3, 'unknown', 2],
  ])('reports each failure to decide, with %i lost connections', async (losses, end, reports) => {
    const { first } = bank
    const { steps, shown, whole } = transactionOf(bank, 'job b c')
    for (let loss = 0; loss < losses; loss += 1) first.wires.once('a', decision, ({ cut }) => cut())
    expect(await commit(steps)).toBe(end)
    const failures = first.events.filter(({ event }) => event === 'branchRecoveryFailed')
    expect(failures.map(({ error }) => error.message)).toEqual(
      Array(reports).fill(expect.stringContaining('ECONNRESET')),
    )
    await first.scan(2)
    expect(await shown(true)).toBe(end === 'ok' ? whole : '')
  })

  it('waits for a decision that is being committed', async () => {
    const { first, other } = bank
    const { steps, shown } = transactionOf(bank, 'b a')
    let scans: Promise<void> | undefined
    first.wires.once('b', /COMMIT/, async (statement) => {
      await statement.hold(async () => {
        const asked = new Promise((resolve) =>
          other.wires.once('b', decision, (question) => {
            resolve(undefined)
            return question.send()
          }),
        )
        scans = other.scan(3)
        await Promise.race([asked, scans])
      })
      return statement.send()
    })
    // On MySQL the recovery closes the connection of the branch, and the caller may see that before the branch has ended.
    expect(await commit(steps)).toMatch(/^(ok|unknown)$/)
    await scans
    await other.scan(2)
    expect(await shown(true)).toBe('ab')
  })

  it('reports success if a recovery has committed a branch first', async () => {
    const { steps, shown } = transactionOf(bank, 'a b')
    bank.first.wires.once('b', preparedCommit, async (statement) => {
      const lost = await statement.cut().catch((error) => error)
      await statement.hold(() => bank.other.scan(2))
      expect(await shown(true)).toBe('ab')
      throw lost
    })
    expect(await commit(steps)).toBe('ok')
  })

  it('does not report success if an operator has rolled a branch back', async () => {
    bank.first.wires.once('b', preparedCommit, async (statement) => {
      const lost = await statement.cut().catch((error) => error)
      const [{ rollback }] = await bank.prepared()
      await bank.real.b.query(rollback)
      throw lost
    })
    const answers = await bank.run(bank.first.atomic, transactionOf(bank, 'a b').steps, 'COMMIT')
    expect(answers.at(-1)).toMatchObject({
      outcome: 'unknown',
      message: expect.stringMatching(/rolled-back by hand/),
      details: { committedIn: 'a' },
    })
  })

  it.each([
    ['a b', 'a', ['b']],
    ['job b c', 'b', ['a', 'b']],
    ['job c b', 'b', ['a', 'b']],
    ['c job b', 'b', ['a', 'b']],
  ])('keeps %s prepared while %s is down', async (shape, down, waiting) => {
    const { other } = bank
    const { shown, whole } = await abandon(shape, 'b', preparedCommit)
    other.wires.down.add(down)
    await other.scan(3)
    expect(await preparedIn()).toEqual(waiting)
    other.wires.heal()
    await other.scan(2)
    expect(await shown(true)).toBe(whole)
  })

  it('commits a job only after a branch that it has failed to commit', async () => {
    const { other } = bank
    const { shown, whole } = await abandon('job b c', 'b', preparedCommit)
    other.wires.hook = (statement) =>
      statement.database === 'b' && preparedCommit.test(statement.text)
        ? statement.refuse()
        : statement.send()
    await other.scan(3)
    expect(await preparedIn()).toEqual(['a', 'b'])
    other.wires.heal()
    await other.scan()
    expect(await shown(true)).toBe(whole)
  })

  it('recovers beside a database that is down', async () => {
    const { shown } = await abandon('a b', 'b', preparedCommit)
    bank.other.wires.down.add('c')
    await bank.other.scan(2)
    expect(await shown(true)).toBe('ab')
  })

  it('leaves the branches of other shards alone', async () => {
    const { other, real, engine } = bank
    await abandon('a b', 'a', decision)
    const [{ rollback }] = await bank.prepared()
    await real.b.query(rollback)
    const xid = rollback.slice(rollback.indexOf("'")).replace(/hfs-\w+/, 'hfs-00000000')
    const write = bank.write('b', 'foreign')
    const answers = await bank.run(
      real.b,
      engine === 'postgres'
        ? ['BEGIN', write, `PREPARE TRANSACTION ${xid}`]
        : [`XA START ${xid}`, write, `XA END ${xid}`, `XA PREPARE ${xid}`],
    )
    expect(new Set(answers.map(endOf))).toEqual(new Set(['ok']))
    await other.scan(3)
    await expect
      .poll(async () => {
        expect(await preparedIn()).toEqual(['b'])
        return real.b.query((await bank.prepared())[0].rollback)
      })
      .toBeDefined()
  })

  it('keeps a decision for 30 days, and for as long as a branch may need it', async () => {
    const { other, real } = bank
    const { shown } = await abandon('c b', 'b', preparedCommit)
    const countDecisions = async () =>
      (await rowsOf(real.c, "SELECT id FROM holdfast_branch WHERE note LIKE 'committed%'")).length
    onTestFinished(() => other.setWallOffset(0))
    // The branch cannot be seen, and then it cannot be ended.
    other.setWallOffset(31 * dayMs)
    other.wires.down.add('b')
    await other.scan(21)
    expect(await countDecisions()).toBeGreaterThan(0)
    other.wires.heal()
    other.setWallOffset(29 * dayMs)
    await other.scan(22)
    expect([await shown(true), (await countDecisions()) > 0]).toEqual(['bc', true])
    other.setWallOffset(31 * dayMs)
    await other.scan(20)
    expect(await countDecisions()).toBe(0)
  })
}
