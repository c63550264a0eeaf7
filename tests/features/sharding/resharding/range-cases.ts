/** Sharding a full database by range, and splitting and merging ranges. */
import { expect, it } from 'vitest'
import { byHash, byList, byRange } from '../../../../src/api/data.ts'
import type { Fixture } from '../fixture.ts'
import { committed, countIn, hasState, hooked, inTurn, numbers, rowsIn } from './moving.ts'

export function rangeCases({ databases, open, records }: Fixture): void {
  const tables = { accounts: 'id' }
  const whole = byRange({ a: ['', ''] })
  const thirds = byRange({ a: ['', '900'], b: ['900', '1100'], c: ['1100', ''] })
  const names = ['a', 'b', 'c'] as const

  async function filled() {
    const all = await databases(names, 'CREATE TABLE accounts (id INT PRIMARY KEY, writes INT)')
    await all.a.ask(`INSERT INTO accounts SELECT n, 0 FROM ${numbers(1_500)}`)
    const counts = () => Promise.all(names.map((name) => countIn(all[name], 'accounts')))
    return { all, counts }
  }
  const idsOf = ({ query }: ReturnType<typeof open>) =>
    query((from) => from.selectFrom('accounts').select('id').limit(5_000)).then(
      (rows) => rows.length,
    )
  const touch = ({ shard }: ReturnType<typeof open>, id: number) =>
    shard(id).transaction((tx) =>
      inTurn(tx, [`UPDATE accounts SET writes = writes + 1 WHERE id = ${id}`]),
    )

  it('SH-1: a first start finds misplaced keys beyond the first page', async () => {
    const { all } = await filled()
    const keys = Array.from({ length: 1_500 }, (_, at) => String(at))
    const listed = byList({ a: keys.filter((key) => key !== '1200'), b: ['1200'] })
    for (const placement of [byRange({ a: ['', '1200'], b: ['1200', ''] }), listed])
      await expect(open({ databases: all, tables, placement }).node.start()).rejects.toThrow(
        'key "1200"',
      )
  })

  it('OR-1: a full database is split by range under writes, and merged again', async () => {
    const { all, counts } = await filled()
    const define = (placement = whole, path?: string) =>
      open({ databases: all, tables, placement }, path)
    const [writer, idleReader, idleWriter, pointReader] = [define(), define(), define(), define()]
    for (const one of [writer, idleReader, idleWriter, pointReader])
      expect(await idsOf(one)).toBe(1_500)
    await expect(define(thirds).node.start()).rejects.toThrow('pass them to resharding.run() first')
    let writes = 0
    async function write(): Promise<void> {
      if (writes === 40 || (await hasState(all.a, 'frozen'))) return
      writes += 1
      await touch(writer, (writes * 37) % 1_500)
      expect(await idsOf(writer)).toBe(1_500)
    }
    const { node, resharding } = open({
      databases: { ...all, a: hooked(all.a, write) },
      tables,
      placement: whole,
    })
    await node.start()
    const { id } = await resharding.begin({ databases: names, placement: thirds })
    expect(await resharding.wait(id)).toEqual(committed)
    expect((await resharding.find(id))?.steps).toMatchObject([
      { status: '2 of 2 buckets moved', attempts: 1 },
    ])
    expect(await counts()).toEqual([900, 200, 400])
    expect(
      await rowsIn(Object.values(all), 'SELECT writes FROM accounts WHERE writes > 0'),
    ).toHaveLength(40)

    expect(await idsOf(idleReader)).toBe(1_500)
    await touch(idleWriter, 1_499)
    const found = pointReader.query((from) =>
      from.selectFrom('accounts').select('writes').where('id', '=', 1_499),
    )
    expect(await found).toEqual([{ writes: 1 }])
    for (const one of [define(thirds), define(whole), define(thirds, `${records()}.lost`)])
      expect(await idsOf(one)).toBe(1_500)

    const halves = byRange({ b: ['', '1000'], c: ['1000', ''] })
    expect(await resharding.run({ databases: ['b', 'c'], placement: halves })).toEqual(committed)
    expect(await counts()).toEqual([0, 1_000, 500])
    expect([
      await idsOf(idleReader),
      await idsOf(define(halves, `${records()}.lost-again`)),
    ]).toEqual([1_500, 1_500])
  })

  it('OR-5: a split that is rolled back leaves all rows in place, and can be repeated', async () => {
    const { all, counts } = await filled()
    let cancel: (() => Promise<unknown>) | undefined
    async function interrupt(): Promise<void> {
      if (await hasState(all.c, 'arriving')) await cancel?.()
    }
    const opened = open({
      databases: { ...all, a: hooked(all.a, interrupt) },
      tables,
      placement: whole,
    })
    const { node, resharding } = opened
    await node.start()
    cancel = () => resharding.cancel('split', 'not now')
    const end = await resharding.run({ databases: names, placement: thirds }, { id: 'split' })
    cancel = undefined
    expect([end, await counts(), await idsOf(opened)]).toEqual([
      { status: 'rolled-back', reason: 'not now' },
      [1_500, 0, 0],
      1_500,
    ])
    expect(await resharding.run({ databases: names, placement: thirds })).toEqual(committed)
    expect(await counts()).toEqual([900, 200, 400])
  })

  it('SH-1: a placement that covers other keys, or is of another kind, is refused', async () => {
    const { resharding } = open({ databases: (await filled()).all, tables, placement: whole })
    const begin = (placement = whole) => resharding.begin({ databases: names, placement })
    await expect(begin(byRange({ a: ['', '10'], b: ['20', ''] }))).rejects.toThrow('cover "10"')
    await expect(begin(byRange({ a: ['', 'n'], b: ['n', ''] }))).rejects.toThrow(
      "bounds of the key's type",
    )
    await resharding.begin({ databases: names, placement: thirds }, { id: 'split' })
    const again = resharding.begin({ databases: names, placement: whole }, { id: 'split' })
    await expect(again).rejects.toMatchObject({ code: 'id-reused' })
    await expect(begin(byHash({ buckets: 4 }))).rejects.toThrow('only the buckets of byRange()')
  })
}
