/**
 * A transaction that outlives its lease. To the server, one that waits for a promise is the same as one of a frozen process.
 */
import { randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { fence, lock } from '../../../../src/api/coordination.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { migrate } from '../../../../src/api/migrations.ts'
import { join } from '../../../../src/api/primitives.ts'
import { fenceHeld } from '../../../../src/features/coordination/lock/fence.ts'
import { fenceOf } from '../../../../src/features/coordination/lock/held.ts'
import { holdfast } from '../../../../src/index.ts'
import { clients } from '../../../orms/clients.mjs'

export const run = (tx, text, ...values) =>
  join(tx, function* () {
    return (yield { text, values }).rows
  })

/** @param start resolves to `{ url, driver(), stop() }`, and optionally `ownerUrl`. */
export function usePlace(dialect, start) {
  const place = { dialect }
  beforeAll(async () => {
    Object.assign(place, await start(), { folder: mkdtempSync(`${tmpdir()}/holdfast-leases-`) })
    await migrate(place.driver(), { tables: ['fence', 'idempotency'] })
    return () => rmSync(place.folder, { recursive: true })
  }, 900_000)
  afterAll(() => place.stop?.())
  return place
}

/** The leases are in another engine, and each transaction has a pool of one connection. */
export function setUp(place, { open, max = 1, ...engines } = {}) {
  const events = []
  const observe = [{ event: (type, fields) => void events.push({ type, ...fields }) }]
  const otherwise = sqlite(`${place.folder}/leases.db`)
  const node = holdfast({ namespace: randomUUID(), otherwise, observe, ...engines })
  const ends = []
  onTestFinished(async () => {
    await Promise.all(ends.map((end) => end()))
    await node.stop({ drainMs: 1_000 })
  })
  const invoices = lock(node, 'invoice', { ttlMs: 600_000 })
  const { pg, mysql2 } = clients[place.dialect]

  /** Runs the work in a transaction, which stays open until `commit`. */
  function begin(work, url = place.url) {
    const opening = Promise.resolve(
      open ? open(place, max) : (pg ?? mysql2)({ ...place, url, set: '../..' }, max),
    )
    let thaw: (value?: unknown) => void
    let ended: Promise<unknown>
    const frozen = new Promise((resolve) => {
      thaw = resolve
    })
    const done = new Promise((resolve, reject) => {
      ended = opening.then((orm) =>
        orm.transact(async (tx) => {
          resolve(await work(tx))
          await frozen
        }),
      )
      ended.catch(reject)
    })
    function commit() {
      thaw()
      return ended
    }
    ends.push(() => Promise.allSettled([commit()]).then(async () => (await opening).end()))
    return { done, commit }
  }

  return {
    node,
    invoices,
    begin,
    named: (type) => events.filter((event) => event.type === type),
    async freeze(work) {
      const transaction = begin(work)
      await transaction.done
      return transaction
    },
    /** A holder whose lease cannot expire on a busy machine, but who waits only for a short TTL. */
    async acquire(key = "4'2é\nand more than InnoDB shows") {
      const held = await invoices.acquire(key)
      const { fenced, holder } = fenceOf(held)
      const fence = (tx) => fenceHeld(tx, [{ fenced, holder: { ...holder, ttlMs: 100 } }])
      return { fenced, fence, release: held.release }
    },
  }
}

export async function expectTakeover(given): Promise<void> {
  const old = await given.acquire()
  const frozen = await given.freeze(old.fence)
  await old.release()
  await given.begin((await given.acquire()).fence).commit()
  await expect(frozen.commit()).rejects.toThrow()
  await expect.poll(() => given.named('staleTransactionEnded')).toHaveLength(1)
  await expect(given.begin(old.fence).done).rejects.toMatchObject({ code: 'lease-lost' })
}

export async function expectReported(given, blocker, waiter) {
  await expect.poll(() => given.named('transactionBlocked')).toHaveLength(1)
  await blocker.commit()
  await waiter.commit()
  expect(given.named('staleTransactionEnded')).toEqual([])
  return given.named('transactionBlocked')[0]
}

export function fenceCases(place): void {
  const isPostgres = place.dialect === 'postgres'
  const withoutGate =
    ({ fenced: { space, name, token } }) =>
    (tx) => {
      tx.on('error', () => {})
      const conflict = isPostgres
        ? 'CONFLICT (space, name) DO UPDATE SET token = excluded.token'
        : 'DUPLICATE KEY UPDATE token = VALUES(token)'
      return run(
        tx,
        `INSERT INTO holdfast_fence VALUES (?, ?, ?) ON ${conflict}`,
        space,
        name,
        token,
      )
    }

  test('a newer holder ends the transaction of a former one', () => expectTakeover(setUp(place)))

  test('so does a token that came from another process', async () => {
    const { node, begin, freeze } = setUp(place)
    const pass = (token) => (tx) => fence(tx, { space: node.namespace, name: 'a', token })
    const frozen = await freeze(pass(2n ** 62n - 1n))
    await begin(pass(2n ** 62n)).commit()
    await expect(frozen.commit()).rejects.toThrow()
  })

  test.each(['new', 'stored'])(
    'ends a holder without a gate on a %s row, and spares one of another key',
    async (row) => {
      const { acquire, begin, freeze } = setUp(
        place,
        row === 'new' ? { database: place.driver() } : {},
      )
      const healthy = await freeze(withoutGate(await acquire('other')))
      const old = await acquire()
      if (row === 'stored')
        await begin((tx) =>
          run(tx, 'INSERT INTO holdfast_fence VALUES (?, ?, 0)', old.fenced.space, old.fenced.name),
        ).commit()
      const frozen = await freeze(withoutGate(old))
      await sleep(500) // the transaction must be older than the next lease
      await old.release()
      await begin((await acquire()).fence).commit()
      await expect(frozen.commit()).rejects.toThrow()
      await healthy.commit()
    },
  )

  test('ends a stale holder that freezes after its token was refused', async () => {
    const { acquire, begin, freeze } = setUp(place)
    const stale = await acquire()
    await stale.release()
    const old = await acquire()
    await begin(old.fence).commit()
    await freeze((tx) => expect(stale.fence(tx)).rejects.toMatchObject({ code: 'lease-lost' }))
    await old.release()
    await begin((await acquire()).fence).commit()
  })

  test('several waiting transactions all get through', async () => {
    const { acquire, begin, freeze } = setUp(place)
    const old = await acquire()
    await begin(old.fence).commit()
    await freeze(old.fence)
    await old.release()
    const held = await acquire()
    await Promise.all([1, 2, 3].map(() => begin(held.fence).commit()))
  })

  test('a long transaction with the same token is awaited', async () => {
    const given = setUp(place)
    const held = await given.acquire()
    await expectReported(given, await given.freeze(held.fence), given.begin(held.fence))
  })

  test('a session that has locked the row without a fence is awaited', async () => {
    const given = setUp(place)
    const old = await given.acquire()
    await given.begin(old.fence).commit()
    const select = 'SELECT token FROM holdfast_fence WHERE space = ? AND name = ? FOR UPDATE'
    const operator = await given.freeze((tx) => run(tx, select, old.fenced.space, old.fenced.name))
    await old.release()
    await expectReported(given, operator, given.begin((await given.acquire()).fence))
  })

  test.each(['older', 'newer'])('a stale holder does not end the %s one', async (which) => {
    const { acquire, begin, freeze, named } = setUp(place)
    const first = await acquire()
    await first.release()
    const second = await acquire()
    await second.release()
    const [blocker, stale] = which === 'older' ? [first, second] : [second, first]
    const open = await freeze(blocker.fence)
    const waiter = begin(stale.fence).done.catch((error) => error)
    if (isPostgres) expect(await waiter).toMatchObject({ code: 'lease-lost' })
    else await expect.poll(() => named('transactionBlocked')).toHaveLength(1)
    await open.commit()
  })

  test('without the privilege, the blocker and the remedy are reported', async () => {
    const url = new URL(place.ownerUrl ?? place.url)
    const grant = (text) =>
      setUp(place)
        .begin((tx) => tx.query(text))
        .commit()
    const user = isPostgres ? 'weak' : "weak@'127.0.0.1'"
    await grant(`CREATE USER ${user}`)
    await grant(`GRANT SELECT, INSERT, UPDATE ON holdfast_fence TO ${user}`)
    url.username = 'weak'
    async function report() {
      const given = setUp(place)
      const old = await given.acquire()
      const frozen = await given.freeze(old.fence)
      await old.release()
      return expectReported(given, frozen, given.begin((await given.acquire()).fence, url.href))
    }
    if (!isPostgres) {
      expect((await report()).remedy).toContain('PROCESS')
      await grant(`GRANT PROCESS ON *.* TO ${user}`)
    }
    const { blocker, remedy } = await report()
    expect(blocker).toMatch(/^session \d+/)
    expect(remedy).toMatch(/pg_terminate_backend\(\d+\).*pg_signal_backend|KILL.*CONNECTION.ADMIN/)
  })

  test('a successor passes after the transaction that it awaited has committed', async () => {
    const { invoices, begin, freeze } = setUp(place)
    await invoices.run('a', (held) => begin(held.fence).commit())
    const slow = await invoices.run('a', (held) => freeze(held.fence))
    const next = begin((await invoices.acquire('a')).fence)
    await sleep(500)
    await slow.commit()
    await next.commit()
  })

  test('a free row takes no additional statement', async () => {
    const { acquire, begin } = setUp(place)
    const held = await acquire()
    await begin(async (tx) => {
      const query = vi.spyOn(isPostgres ? tx : tx.connection, 'query')
      await held.fence(tx)
      await held.fence(tx)
      expect(query).toHaveBeenCalledTimes(isPostgres ? 2 : 6)
    }).commit()
  })
}
