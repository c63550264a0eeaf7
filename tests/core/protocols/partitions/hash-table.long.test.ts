import { it } from 'vitest'
import { until } from '../../../../src/testing/engines/until.ts'
import { partitionedNetwork } from './network.ts'

it('DH-3, DH-4: both sides of a partition go on, they merge after it, and values outlive a kill', async (context) => {
  const names = ['a', 'b', 'c', 'd'] as const
  type Name = (typeof names)[number]
  const network = await partitionedNetwork(
    context,
    new URL('hash-table.live-child.mjs', import.meta.url),
    names,
  )
  const soon = (what: string, request: () => Promise<boolean>) => until(what, 100_000, request)
  const write = (name: Name, key: string, value: string) =>
    soon(`${name} writes ${key}`, () => network.call(name, 'set', key, value).then(() => true))
  const reads = (name: Name, key: string, value: string | undefined) =>
    soon(`${name} reads ${key}`, async () => (await network.call(name, 'get', key)) === value)
  const counts = (name: Name) => network.call<{ contacts: number; values: number }>(name, 'counts')
  for (const name of names)
    await soon('all have met', async () => (await counts(name)).contacts === 3)
  const large = 'x'.repeat(50_000)
  await write('a', 'before', large)

  network.partition('c', 'd')
  await Promise.all([write('a', 'left', '1'), write('c', 'right', '2')])
  await write('a', 'both', 'earlier')
  await reads('c', 'left', undefined)
  await write('c', 'both', 'later')
  await reads('a', 'both', 'earlier')

  network.heal()
  await network.kill('c')
  const expected = Object.entries({ before: large, left: '1', right: '2', both: 'later' })
  await Promise.all(
    (['a', 'b', 'd'] as const).map(async (name) => {
      for (const [key, value] of expected) await reads(name, key, value)
      await soon(`${name} has a copy of each`, async () => (await counts(name)).values === 4)
    }),
  )

  network.partition('d')
  const fails = (code: string, command: string) =>
    soon(`${command} fails alone`, () =>
      network.call('d', command, command, {}).then(
        () => false,
        (error) => error.code === code,
      ),
    )
  await Promise.all([fails('outcome-unknown', 'set'), fails('deadline-exceeded', 'get')])
}, 300_000)
