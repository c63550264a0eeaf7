import { expect, it } from 'vitest'
import { z } from 'zod'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { sessions } from '../../../../src/features/stores/sessions/sessions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const counts = (node: HoldfastNode, more = {}) =>
  sessions<number>(node, 'counts', { idleMs: 10_000, ...more })
const stored = async (node: HoldfastNode) =>
  (await node.port('records')).list('session:counts', { limit: 10 })

it(
  'SS-4: a session lasts idleMs after each use, and no longer than ageMaxMs',
  withNode(async ({ node }) => {
    const all = counts(node, { ageMaxMs: 30_000 })
    const [busy, idle] = [await all.create(1), await all.create(2)]
    for (const pauseMs of [900, 9_900, 500]) {
      await sleep(node.runtime.timers, pauseMs)
      expect(await all.get(busy.id)).toEqual(busy)
    }
    expect(await all.update(idle.id, (count) => count)).toBeUndefined()
    let { id } = busy
    for (const lives of [true, true, false]) {
      await sleep(node.runtime.timers, 7_000)
      id = (await all.renew(id))?.id ?? ''
      expect(id !== '').toBe(lives)
    }
    expect(await stored(node)).toEqual([])
  }),
)

it(
  'SS-3: the store holds no part of an id, and most reads write nothing',
  withNode(async ({ node }) => {
    const { id } = await counts(node).create(1)
    const [record] = await stored(node)
    for (const half of [id.slice(0, 32), id.slice(32)])
      expect(`${record?.key}${record?.value}`).not.toContain(half)
    await counts(node).get(id)
    expect(await stored(node)).toEqual([record])
  }),
)

it(
  'SS-8: data of another schema or version is refused by name, and stays',
  withNode(async ({ node, another }) => {
    await using strict = another()
    await using newer = another()
    const { id } = await counts(node).create(-1)
    const positive = counts(strict, { schema: z.number().positive() })
    await expect(positive.get(id)).rejects.toMatchObject({ code: 'schema-mismatch' })
    await expect(positive.update(id, () => 1)).rejects.toMatchObject({ code: 'schema-mismatch' })
    const upgraded = counts(newer, { version: 2, upgrade: { 1: (old: number) => -old } })
    expect((await upgraded.update(id, (count) => count + 1))?.data).toBe(2)
    await expect(counts(node).get(id)).rejects.toMatchObject({ code: 'format-too-new' })
  }),
)

it(
  'a change that is asynchronous or too large writes nothing, and the next one works',
  withNode(async ({ node }) => {
    const all = sessions<unknown>(node, 'any', { idleMs: 10_000 })
    const { id } = await all.create(1)
    for (const change of [async () => 2, () => 'x'.repeat(70_000), () => undefined]) {
      await expect(all.update(id, change)).rejects.toMatchObject({ code: 'invalid-argument' })
    }
    expect((await all.update(id, (data) => [data]))?.data).toEqual([1])
    await expect(all.deleteAll('ann')).rejects.toMatchObject({ code: 'configuration' })
  }),
)
