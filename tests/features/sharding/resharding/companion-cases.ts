/** Notes of participants and inboxes, and waiting messages of an outbox, when their key moves. */
import { expect, it, vi } from 'vitest'
import { inbox } from '../../../../src/api/messaging.ts'
import { participant } from '../../../../src/api/transactions.ts'
import { textOf } from '../../../../src/core/sql/join/runner.ts'
import { inboxTables } from '../../../../src/features/messaging/inbox/inbox.ts'
import { outboxTables } from '../../../../src/features/messaging/outbox/outbox-table.ts'
import { participantTables } from '../../../../src/features/transactions/participant/marker-table.ts'
import { sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { committed, countIn, hasState, hooked, moving, rowsIn } from './moving.ts'

export function companionCases(fixture: Fixture): void {
  const accounts = () =>
    moving(
      fixture,
      { accounts: 'id' },
      ['CREATE TABLE accounts (id INT PRIMARY KEY, cents INT)'],
      ['INSERT INTO accounts VALUES (1, 500)'],
    )

  /** In a process that is not started. */
  function bank(options: Parameters<Fixture['open']>[0]) {
    const { node, shard } = fixture.open(options)
    const [debits, seen] = [participant(node, 'debits'), inbox(node, 'seen')]
    return {
      clock: node.runtime.clock,
      add: (verb: 'apply' | 'undo', id: string, cents: number) =>
        shard(1).transaction((tx) =>
          debits[verb](
            tx as never,
            id,
            () => sql(tx, `UPDATE accounts SET cents = cents + ${cents} WHERE id = 1`) as never,
          ),
        ),
      first: (id: string) => shard(1).transaction((tx) => seen.first(tx as never, id) as unknown),
    }
  }

  it('OR-2: a step is undone once, and a message is seen once, across a move and back', async () => {
    const { a, b, start } = await accounts()
    for (const text of [...participantTables[a.dialect], ...inboxTables[a.dialect]])
      await a.ask(text)
    const { run, resharding, options } = await start()
    const { add, first } = bank(options)
    await add('apply', "it's returning 1", -200)
    expect(await first('message')).toBe(true)
    expect(await run()).toEqual(committed)
    expect(await first('message')).toBe(false)
    await add('apply', "it's returning 1", -200)
    await add('undo', "it's returning 1", 200)
    expect(await rowsIn([b], 'SELECT cents FROM accounts')).toEqual(['[500]'])
    // "a" still has the note as applied.
    expect(await resharding.run({ databases: ['a'] })).toEqual(committed)
    await add('undo', "it's returning 1", 200)
    expect(await rowsIn([a], 'SELECT cents FROM accounts')).toEqual(['[500]'])
  })

  it('OR-2: notes that a writer with a slow clock adds after the first copy arrive too', async () => {
    const { a, b, start } = await accounts()
    for (const { ask } of [a, b])
      for (const text of [...participantTables[a.dialect], ...inboxTables[a.dialect]])
        await ask(text)
    let late: (() => Promise<void>) | undefined
    async function write(): Promise<void> {
      if (late === undefined || (await countIn(b, 'holdfast_inbox')) === 0) return
      expect(await hasState(a, 'leaving')).toBe(true)
      const work = late
      late = undefined
      await work()
    }
    const { run, options } = await start({ databases: { a: hooked(a, write), b } })
    const { add, first, clock } = bank({ ...options, databases: { a, b } })
    await first('early')
    late = async () => {
      const slow = vi.spyOn(clock, 'wallMs').mockReturnValue(Date.now() - 3_600_000)
      await add('apply', 'late', -200)
        .then(() => first('late'))
        .finally(() => slow.mockRestore())
    }
    expect(await run()).toEqual(committed)
    expect([late, await first('late')]).toEqual([undefined, false])
    await add('undo', 'late', 200)
    expect(await rowsIn([b], 'SELECT cents FROM accounts')).toEqual(['[500]'])
  })

  it.each([
    ['arrive in their order if no relay sends them', false, ['z', 'y', 'x']],
    ['are left to a relay that sends them', true, []],
  ])('OR-2: waiting messages of an outbox %s', async (_, hasRelay, expected) => {
    const { a, b, start } = await accounts()
    for (const text of outboxTables[a.dialect]) await a.ask(text)
    for (const id of ['z', 'y', 'x'])
      await a.ask(
        `INSERT INTO holdfast_outbox (outbox, target, id, message, at) VALUES ('test/mail', 'queue/mail', '${id}', '{}', 1)`,
      )
    let polls = 0
    async function relay(): Promise<void> {
      const hasTable = await b.ask('SELECT 1 FROM holdfast_outbox').then(Boolean, () => false)
      if (hasRelay && hasTable && ++polls === 4) await a.ask('DELETE FROM holdfast_outbox')
    }
    expect(await (await start({ databases: { a: hooked(a, relay), b } })).run()).toEqual(committed)
    expect(
      (await b.ask('SELECT id FROM holdfast_outbox ORDER BY seq')).map(({ id }) => textOf(id)),
    ).toEqual(expected)
  })
}
