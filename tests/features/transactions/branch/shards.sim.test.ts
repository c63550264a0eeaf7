import { DatabaseSync } from 'node:sqlite'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { byHash, shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { branch, remoteBranch } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { caller } from './fixture.ts'

type Files = Record<'a' | 'b', InstanceType<typeof DatabaseSync>>

function createFiles(): Files {
  const files = { a: new DatabaseSync(':memory:'), b: new DatabaseSync(':memory:') }
  for (const file of Object.values(files)) file.exec('CREATE TABLE calls (sku INT, operation TEXT)')
  return files
}

const shopOf = (node: HoldfastNode, { a, b }: Files) =>
  shards(node, 'shop', {
    databases: { a: sqlite(a), b: sqlite(b) },
    placement: byHash({ buckets: 4 }),
    tables: { calls: 'sku' },
  })

function stock(node: HoldfastNode, files: Files, input: z.ZodType<number> = z.number()) {
  const shop = shopOf(node, files)
  const record =
    (operation: string) =>
    (
      sku: number,
      { tx }: { tx: { prepare(text: string): { run(...values: never[]): unknown } } },
    ) =>
      void tx.prepare(`INSERT INTO calls VALUES (${sku}, '${operation}')`).run()
  const reserve = branch(node, 'reserve', {
    database: shop,
    shardKey: (sku) => sku,
    input,
    try: record('try'),
    confirm: record('confirm'),
    cancel: record('cancel'),
  })
  const send = caller(node, remoteBranch(reserve))
  return {
    status: async (...request: Parameters<typeof send>) => (await send(...request)).status,
    moveTo: (name: string) => shop.resharding.run({ databases: [name] }, { id: name }),
    calls: () =>
      Object.values(files).flatMap((file) =>
        file
          .prepare('SELECT sku, operation FROM calls ORDER BY sku, operation')
          .all()
          .map((row) => `${row.sku} ${row.operation}`),
      ),
  }
}

it(
  'late, repeated and empty requests follow their key through reshardings',
  withNode(async ({ node }) => {
    const { status, moveTo, calls } = stock(node, createFiles())
    await node.start()
    const skus = [1, 2, 3, 4]
    for (const sku of skus) {
      await status('try', `tried-${sku}`, sku)
      await status('cancel', `empty-${sku}`, sku)
    }
    for (const name of ['a', 'b']) {
      expect(await moveTo(name)).toMatchObject({ status: 'committed' })
      for (const sku of skus) {
        expect(await status('try', `empty-${sku}`, sku)).toBe('refused')
        expect(await status('try', `tried-${sku}`, sku)).toBe(name === 'a' ? 'done' : 'refused')
        expect(await status('cancel', `tried-${sku}`, sku)).toBe('done')
      }
    }
    expect(calls()).toEqual(skus.flatMap((sku) => [`${sku} cancel`, `${sku} try`]))
  }),
)

it(
  'an input without a shard key is rolled back, also if it was applied before a deploy',
  withNode(async ({ node, another }) => {
    const files = createFiles()
    const { status } = stock(node, files)
    expect(await status('try', 'text', 'soap')).toBe('refused')
    expect(await status('cancel', 'text', 'soap')).toBe('done')
    await expect(status('try', 'fraction', 1.5)).rejects.toThrow('key')
    expect(await status('cancel', 'fraction', 1.5)).toBe('done')

    await status('try', 'held', 7)
    const stricter = another()
    const next = stock(stricter, files, z.number().max(5))
    await expect(next.status('cancel', 'held', 8)).rejects.toThrow('was applied')
    for (const operation of ['try', 'cancel', 'cancel'] as const)
      expect(await next.status(operation, 'held', 7)).toBe('done')
    expect(next.calls()).toEqual(['7 cancel', '7 try'])
    await stricter.stop()
  }),
)

it(
  'a rollback without a shard key refuses the late try of a replica that accepts the input',
  withNode(async ({ node, another }) => {
    const files = createFiles()
    const { status, calls } = stock(node, files)
    const stricter = another()
    const old = stock(stricter, files, z.number().max(5))
    for (const sku of [6, 7, 8, 9]) {
      for (const _ of [1, 2]) expect(await old.status('cancel', `late-${sku}`, sku)).toBe('done')
      expect(await status('try', `late-${sku}`, sku)).toBe('refused')
    }
    expect(calls()).toEqual([])
    await stricter.stop()
  }),
)

it(
  "a resharding does not replace an applied try with another shard's refusal",
  withNode(async ({ node }) => {
    const files = createFiles()
    const { status, moveTo, calls } = stock(node, files)
    await node.start()
    const skus = [1, 2, 3, 4, 5, 6]
    for (const sku of skus) await status('try', `raced-${sku}`, sku)
    // As left by rollbacks without a shard key that these tries have overtaken.
    for (const { scope, id } of files.a.prepare('SELECT * FROM holdfast_effects').all())
      files.b
        .prepare(
          "INSERT INTO holdfast_effects (scope, id, state, result, at_ms) VALUES (?, ?, 'refused', 'null', ?)",
        )
        .run(scope, id, node.runtime.clock.wallMs())
    await moveTo('a')
    for (const sku of skus) await status('cancel', `raced-${sku}`, sku)
    expect(calls()).toEqual(skus.flatMap((sku) => [`${sku} cancel`, `${sku} try`]))
  }),
)

it(
  'names the remedy for other uses of shards',
  withNode(async ({ node }) => {
    const files = createFiles()
    const shop = shopOf(node, files)
    const define = (options: object) => () => branch(node, 'take', options as never)
    const [run, shardKey] = [() => {}, () => 1]
    expect(define({ database: shop, run })).toThrow('shardKey of branch')
    expect(define({ database: shop.shard(1), run })).toThrow('with the option shardKey')
    expect(define({ database: sqlite(files.a), shardKey, run })).toThrow('not sharded')
    expect(define({ database: shop, shardKey, prepare: run })).toThrow('one database for prepare')
  }),
)
