/** The hazards of a failover on real servers. The test is the coordinator, so each comes at its worst moment and no timer decides. */
import { describe, expect, it } from 'vitest'
import { replication } from '../../../../src/api/data.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { elect } from '../../../../src/features/recovery/replication/election.ts'
import { createPostgresMember } from '../../../../src/features/recovery/replication/postgres/member.ts'
import { createRoute } from '../../../../src/features/recovery/replication/route.ts'
import { databaseAt, eventually, fixture, insert, names } from './fixture.ts'

/** `a` is the primary of term 1, and both standbys confirm. */
async function inFirstTerm() {
  const servers = await fixture()
  const { runtime } = servers.node()
  const settings = { names, confirmedBy: 1, ttlMs: 120_000, address: undefined }
  const member = (name: string, database = databaseAt(servers.server(name).url)) =>
    createPostgresMember(runtime, database, { ...settings, name })
  const group = { ...settings, name: 'orders', server: (name: string) => member(name) }
  const electAmong = async (voters: string, term: number) =>
    elect(group, await Promise.all([...voters].map((name) => member(name).status())), term)
  const address = (name: string) => `127.0.0.1:${servers.server(name).port}`
  async function attach(name: string, primary: string, term: number): Promise<void> {
    const standby = member(name)
    await standby.follow(term, address(primary))
    await eventually(standby.status).toMatchObject({ logTerm: term })
    await standby.follow(term, address(primary))
  }
  const store = (id: number, primary: string, term: number, ttlMs = settings.ttlMs) =>
    createRoute(runtime, { ...group, ttlMs }, primary, term).transaction(insert(id), {})
  await electAmong('abc', 1)
  await Promise.all([attach('b', 'a', 1), attach('c', 'a', 1)])
  return { ...servers, member, electAmong, address, attach, store }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'split brain', () => {
  it('RW-4: a primary that was paused through its failover acknowledges nothing, though Postgres does', async () => {
    const { server, sql, electAmong, attach, store } = await inFirstTerm()
    await server('b').kill()
    await store(1, 'a', 1)
    await server('a').pause()
    await server('b').restart()
    await expect(electAmong('b', 2)).rejects.toThrow('an election needs 2 servers')
    await electAmong('bc', 2)
    await attach('b', 'c', 2)
    await store(2, 'c', 2)
    server('a').resume()

    // After the first, COMMIT succeeds with a warning. After the second, the driver asks and hears "committed".
    for (const [id, end] of [
      [3, 'pg_cancel_backend'],
      [4, 'pg_terminate_backend'],
    ] as const) {
      const stored = store(id, 'a', 1, 50).catch((error: unknown) => error)
      await eventually(() =>
        sql('a', `SELECT ${end}(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`),
      ).toEqual(['t'])
      expect(await stored).toMatchObject({ code: 'outcome-unknown' })
    }
    await eventually(() => sql('a', 'TABLE orders')).toEqual(['1', '3', '4'])
    await expect(store(3, 'a', 1, 50)).rejects.toMatchObject({
      code: 'unavailable',
      cause: { code: '23505' },
    })
    await expect(store(2, 'c', 2)).rejects.toMatchObject({ code: '23505' })
    expect(await sql('c', 'TABLE orders')).toEqual(['1', '2'])
  })

  it('a coordinator that was paused just before it promotes can do nothing when it wakes', async () => {
    const { server, sql, member, electAmong, address } = await inFirstTerm()
    const real = databaseAt(server('b').url)
    let wake: ((value?: unknown) => void) | undefined
    const slow = member('b', {
      ...real,
      async session() {
        const session = await real.session()
        async function ask(text: string, ...values: (string | number)[]) {
          if (text.includes('pg_promote')) {
            await new Promise((resolve) => {
              wake = resolve
            })
          }
          return session.ask(text, ...values)
        }
        return { ...session, ask }
      },
    })
    await Promise.all([slow.seal(2), member('c').seal(2)])
    const leading = slow.promote(2)
    await eventually(() => wake).toBeDefined()
    await electAmong('abc', 3)
    wake?.()
    await expect(leading).rejects.toThrow()
    await server('b').kill()
    await server('b').restart()
    await expect(member('b').promote(2)).rejects.toThrow('has promised term 3')
    await expect(member('b').seal(3)).rejects.toThrow('has promised term 3')
    await expect(member('c').follow(2, address('b'))).rejects.toThrow('has promised term 3')
    expect(await sql('b', 'SELECT pg_is_in_recovery()')).toEqual(['t'])
  })

  it('a standby that has diverged does not confirm, however long its log is', async () => {
    const { sql, member, address, store } = await inFirstTerm()
    const [b, c] = [member('b'), member('c')]
    await b.seal(2)
    await sql('a', 'INSERT INTO orders SELECT generate_series(1, 100)')
    await Promise.all([b.promote(2), c.seal(2), member('a').seal(2)])
    await c.follow(2, address('b'))
    expect(await c.status()).toMatchObject({ logTerm: 1, following: 'joining' })
    expect((await b.progress(2)).standbys).toEqual([])
    expect(await store(101, 'a', 1), 'a sealed primary begins no work').toBeUndefined()
  })

  it.runIf(process.env.HOLDFAST_TEST_ENGINES === 'all')(
    "another confirmedBy is refused until it is stored; with 'all' one standby is not enough",
    async () => {
      const { server, sql, databases, node } = await inFirstTerm()
      const open = (ttlMs: number, servers = databases()) =>
        replication(node(), 'orders', { servers, confirmedBy: 'all', ttlMs })
      await expect(open(60_000).transaction(insert(1))).rejects.toThrow(
        "expected 'a b c, confirmed by 2'",
      )
      await sql(
        'a',
        "CREATE USER shop; UPDATE holdfast_replication SET definition = 'a b c, confirmed by 2'",
      )
      for (const name of names) {
        await eventually(() =>
          sql(name, 'SELECT right(definition, 1) FROM holdfast_replication'),
        ).toEqual(['2'])
      }
      const a = databaseAt(server('a').url.replace('postgres@', 'shop@'))
      await expect(open(60_000, { ...databases(), a }).transaction(insert(1))).rejects.toThrow(
        'superuser',
      )

      const synchronous = open(2_000)
      let id = 0
      await eventually(() => synchronous.transaction(insert(++id))).toBeDefined()
      await server('c').kill()
      await expect(synchronous.transaction(insert(0))).rejects.toThrow()
      await server('c').restart()
      await eventually(() => synchronous.transaction(insert(++id))).toBeDefined()
      await eventually(() => sql('c', 'SELECT max(id) FROM orders')).toEqual([String(id)])
    },
  )
})
