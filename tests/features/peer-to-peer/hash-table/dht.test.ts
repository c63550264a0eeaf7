import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { dht } from '../../../../src/features/peer-to-peer/hash-table/dht.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'DH-4: single copies, small and large, are handed over, upgraded when read, and expire',
  withNode(async ({ node, another }) => {
    const old = dht<string>(node, 'table', { copies: 1, retainMs: 5_000 })
    const values = Array.from({ length: 40 }, (_, index) => 'x'.repeat(index * 100))
    await Promise.all(values.map((value, index) => old.set(`key-${index}`, value)))
    const identity = { ...node.runtime.identity, process: 'newer' }
    await using newer = another({ runtime: { ...node.runtime, identity } })
    const table = dht<number>(newer, 'table', {
      copies: 1,
      version: 2,
      upgrade: { 1: (text) => String(text).length },
    })
    await table.set('new', 1)
    await expect(old.get('new')).rejects.toMatchObject({ code: 'format-too-new' })
    await old.stop()
    await expect(old.get('new')).rejects.toMatchObject({ code: 'closed' })
    expect(await Promise.all(values.map((_, index) => table.get(`key-${index}`)))).toEqual(
      values.map(({ length }) => length),
    )
    await sleep(node.runtime.timers, 6_000)
    expect(await table.get('key-1')).toBeUndefined()
    await expect(table.get('new', { signal: AbortSignal.abort() })).rejects.toMatchObject({
      code: 'cancelled',
    })
  }),
)
