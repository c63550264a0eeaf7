import { expect, it } from 'vitest'
import { raft, stateMachine } from '../../../../src/api/coordination.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inVirtualTime, type World } from '../../../../src/testing/world.ts'

function fixtureOf(world: World, runtime: Runtime) {
  const store = world.embedded()
  const events: string[] = []
  /** Starts some of the founders a, b and c. */
  function start(names: string, { folder = '/data', bootstrap, ...ofNode } = {}) {
    const protocol = raft({ members: [...'abc'], folder, bootstrap, timeoutMs: 5_000 })
    const observe = [{ event: (name: string) => events.push(name) }]
    return Promise.all(
      [...names].map(async (process) => {
        const identity = { ...runtime.identity, incarnation: runtime.random.id('life') }
        const node = world.node({ ...runtime, identity }, { process, observe, ...ofNode })
        const total = stateMachine(node, 'total', {
          protocol,
          initial: { total: 0 },
          apply: (state) => ++state.total,
        })
        await node.start()
        const read = () => total.read((state) => state.total).catch(({ code }) => code)
        return { node, read, add: () => total.run('add') }
      }),
    )
  }
  /** The shared store under another driver, with some methods of its records replaced. */
  const recordsWith = (replace, name = 'server') => ({
    name,
    offers: { records: true },
    async open(context) {
      const opened = await store.open(context)
      const records = { ...opened.records, ...replace(opened.records) }
      return { records, close: () => opened.close() }
    },
  })
  const stop = (members) => Promise.all(members.map(({ node }) => node.stop()))
  const pass = (ms: number) => sleep(runtime.timers, ms)
  return { start, stop, pass, recordsWith, events }
}

const scenario = (body: (fixture: ReturnType<typeof fixtureOf>) => Promise<void>) => () =>
  inVirtualTime((world, runtime) => body(fixtureOf(world, runtime)))
const markers = async ({ node }) => (await node.port('records')).list('raft-groups', { limit: 9 })
const down = () => Promise.reject(new UnavailableError('the store is down'))

it(
  'two of three new founders begin a group; with wiped folders they wait for the third',
  scenario(async ({ start, stop, pass, recordsWith, events }) => {
    const records = recordsWith((inner) => ({
      put: (write) => pass(300).then(() => inner.put(write)),
    }))
    const first = await start('ab', { records })
    expect(await first[0].add()).toBe(1)
    expect(await markers(first[0])).toHaveLength(1)
    const late = await start('c')
    expect(await late[0].add()).toBe(2)
    expect(events).not.toContain('backgroundFailed')
    await stop([...first, ...late])

    const wiped = await start('ab', { folder: '/empty' })
    expect(await wiped[0].read()).toBe('unavailable')
    const third = await start('c', { folder: '/empty' })
    expect(await wiped[0].add()).toBe(1)
    await stop([...wiped, ...third])
  }),
)

it(
  'a group works while its marker cannot be written, and a member that starts with data writes it',
  scenario(async ({ start, stop, pass, recordsWith, events }) => {
    const first = await start('abc', { records: recordsWith(() => ({ get: down, put: down })) })
    expect(await first[0].add()).toBe(1)
    expect(events).toContain('backgroundFailed')
    await stop(first)
    const [c] = await start('c')
    await pass(100)
    expect(await markers(c)).toHaveLength(1)
    await stop([c])
  }),
)

it.for([
  ['the store does not answer', (recordsWith) => ({ records: recordsWith(() => ({ get: down })) })],
  [
    'the records are in a local file',
    (recordsWith) => ({ records: recordsWith(() => ({}), 'sqlite') }),
  ],
  ['bootstrap is "all"', () => ({ bootstrap: 'all' })],
])('two of three new founders wait if %s', ([, optionsOf]) =>
  scenario(async ({ start, stop, recordsWith }) => {
    const members = await start('ab', optionsOf(recordsWith))
    expect(await members[0].read()).toBe('unavailable')
    await stop(members)
  })(),
)
