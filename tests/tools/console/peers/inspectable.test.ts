import { expect, it } from 'vitest'
import { configuration } from '../../../../src/features/coordination/configuration/configuration.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { inspectable } from '../../../../src/tools/console/peers/inspectable.ts'

async function peer({ node: { runtime }, another }: NodeFixture, process: string, secret?: string) {
  const node = another({ runtime: { ...runtime, identity: { ...runtime.identity, process } } })
  inspectable(node, { secret })
  await node.start()
  return node
}

it(
  'runs commands only for processes that have the secret',
  withNode(async (fixture) => {
    await using order = await peer(fixture, 'order', 'a'.repeat(32))
    let runs = 0
    order.observer.command('count', { access: 'act' }, () => ++runs)
    for (const secret of [undefined, 'b'.repeat(32)]) {
      await using stranger = await peer(fixture, 'stranger', secret)
      await expect(stranger.ask('order', 'count')).rejects.toThrow('pre-shared key')
    }
    await using web = await peer(fixture, 'web', 'a'.repeat(32))
    expect(await web.ask('order', 'count')).toBe(1)
    expect(() => inspectable(fixture.node, { listen: '10.0.0.5:7000' })).toThrow('without a secret')
  }),
)

it(
  'a late command is unknown and is aborted; a process that left is unavailable',
  withNode(async (fixture) => {
    await using order = await peer(fixture, 'order')
    await using web = await peer(fixture, 'web')
    const signals: AbortSignal[] = []
    order.observer.command(
      'hang',
      { access: 'act' },
      (_, { signal }) => new Promise(() => signals.push(signal)),
    )
    for (const node of [web, order]) {
      await expect(node.ask('order', 'hang')).rejects.toMatchObject({ outcome: 'unknown' })
    }
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
    await order.stop()
    await expect(web.ask('order', 'hang')).rejects.toMatchObject({ code: 'unavailable' })
  }),
)

it(
  'an edit of a configuration keeps the dates and sets in it',
  withNode(async (fixture) => {
    await using node = await peer(fixture, 'order')
    const initial = { percent: 5, endsAt: new Date(0), skus: new Set(['soap']) }
    const sale = configuration(node, 'sale', { initial })
    const { value: expected } = await node.ask('order', 'configurations/read', { name: 'sale' })
    const value = { ...expected, percent: 10 }
    await node.ask('order', 'configurations/replace', { name: 'sale', expected, value })
    expect(sale.current()).toEqual({ ...initial, percent: 10 })
  }),
)

it(
  'of two operators who edit one configuration, the second overwrites nothing',
  withNode(async (fixture) => {
    await using node = await peer(fixture, 'order')
    const vat = configuration(node, 'vat', { initial: 19 })
    const replace = (value: number) =>
      node.ask('order', 'configurations/replace', { name: 'vat', expected: 19, value })
    await replace(20)
    await expect(replace(21)).rejects.toMatchObject({ code: 'refused' })
    expect(vat.current()).toBe(20)
  }),
)
