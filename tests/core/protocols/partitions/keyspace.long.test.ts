import { expect, it, vi } from 'vitest'
import {
  causalViolation,
  linearizabilityViolation,
  type RecordedCall,
  recordCall,
} from '../../../scenarios/keyspace/checkers.sim.ts'
import { partitionedNetwork } from './network.ts'

const names = ['a', 'b', 'c'] as const
type Name = (typeof names)[number]
const eventually = <Result>(attempt: () => Promise<Result>) =>
  vi.waitFor(attempt, { timeout: 100_000 })

it('VC-2, SS-5: each consistency holds through a partition, a kill and a wiped disk', async (context) => {
  const program = new URL('keyspace.live-child.mjs', import.meta.url)
  const network = await partitionedNetwork(context, program, names)
  const use = (name: Name, ...input: unknown[]) => network.call(name, 'use', ...input)
  const calls = { linearizable: [] as RecordedCall[], causal: [] as RecordedCall[] }
  let moments = 0
  const call = (process: Name, level: keyof typeof calls, key: string, value?: string) =>
    recordCall(
      calls[level],
      () => ++moments,
      { process, key, value },
      () => use(process, level, value ? 'set' : 'get', key, value),
    )
  /** Ends when twelve calls of each have succeeded. */
  const work = (level: keyof typeof calls, ...who: Name[]) =>
    who.map(async (name) => {
      for (let done = 0; done < 12;) {
        const value = done % 3 === 2 ? `v${++moments}` : undefined
        if ((await call(name, level, `k${done % 2}`, value)).status === 'ok') done += 1
      }
    })
  const copiesOf = (level: string) =>
    Promise.all(names.map((name) => use(name, level, 'get', 'k0', { consistency: 'eventual' })))
  const ready = (name: Name) =>
    eventually(async () => expect(await network.call(name, 'isReady')).toBe(true))

  await Promise.all(names.map(ready))
  await Promise.all([...work('linearizable', ...names), ...work('causal', ...names)])
  const { id } = (await eventually(() => use('c', 'logins', 'create', 'ann'))) as { id: string }
  // A slow member may have turned to another, and must have caught up before it is cut off.
  await eventually(async () =>
    expect(
      new Set(await Promise.all(names.map((name) => network.call(name, 'causalVector')))).size,
    ).toBe(1),
  )

  network.partition('a')
  await Promise.all([
    ...work('linearizable', 'b', 'c'),
    ...work('causal', ...names),
    expect(call('a', 'linearizable', 'k0', 'refused')).resolves.toMatchObject({
      status: 'unavailable',
    }),
    expect(use('a', 'logins', 'get', id)).rejects.toMatchObject({ code: 'unavailable' }),
    eventually(() => use('b', 'logins', 'get', id))
      .then((session) => expect(session).toMatchObject({ data: 'ann' }))
      .then(() => eventually(() => use('b', 'logins', 'delete', id))),
  ])
  expect(new Set(await eventually(() => copiesOf('causal'))).size).toBeGreaterThan(1)

  network.heal()
  await Promise.all([...work('linearizable', ...names), ...work('causal', ...names)])
  expect(await eventually(() => use('a', 'logins', 'get', id))).toBeUndefined()

  const meanwhile = work('linearizable', 'a', 'c')
  await network.kill('b')
  await network.call('a', 'wipe', 'b')
  await network.start('b')
  await Promise.all([ready('b'), ...meanwhile, ...work('linearizable', 'b')])
  for (const level of Object.keys(calls))
    await eventually(async () => expect(new Set(await copiesOf(level)).size).toBe(1))
  expect(linearizabilityViolation(calls.linearizable)).toBeUndefined()
  expect(causalViolation(calls.causal)).toBeUndefined()
}, 300_000)
