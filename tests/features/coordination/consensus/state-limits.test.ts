/** What a state machine does with a state that is too large, or that JSON would change. */
import { describe, expect, it } from 'vitest'
import { paxos, raft, stateMachine } from '../../../../src/api/coordination.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

it('takes no backup that would lack what was assigned to __proto__', () =>
  inVirtualTime(async (world, runtime) => {
    const accounts = stateMachine(world.node(runtime, { process: 'a' }), 'accounts', {
      protocol: raft({ members: ['a'], folder: '/data' }),
      initial: { byName: {} as Record<string, object> },
      apply(state, name: string) {
        state.byName = {}
        state.byName[name] = { cents: 1 }
      },
    })
    await accounts.run('__proto__')
    await expect(accounts.backup()).rejects.toThrow('the key "__proto__"')
    await accounts.run('constructor')
    expect(JSON.stringify((await accounts.backup()).state)).toBe(
      '{"byName":{"constructor":{"cents":1}}}',
    )
    await accounts.stop()
  }))

describe.each([
  ['raft', raft],
  ['paxos', paxos],
] as const)('%s', (_, protocolOf) => {
  it.each([
    ['stateBytesMax', { stateBytesMax: 50_000 }, 2 ** 32],
    ['a tenth of the heap', {}, 500_000],
  ])('above %s, refuses all commands but repeats and those that ignore it', (_, options, heap) =>
    inVirtualTime(async (world, runtime) => {
      const members = ['a', 'b', 'c']
      const group = members.map((process) => {
        const node = world.node({ ...runtime, heapLimitBytes: async () => heap }, { process })
        return stateMachine(node, 'text', {
          ...options,
          protocol: protocolOf({ members, folder: '/data' }),
          initial: { text: '', commands: 0 },
          apply(state, length: number) {
            state.text = 'ü'.repeat(length)
            return ++state.commands
          },
        })
      })
      await Promise.all(group.map((member) => member.start()))
      const [a, b] = group as [(typeof group)[0], (typeof group)[0]]
      expect(await a.run(30_000, { id: 'large' })).toBe(1)
      await b.read(() => 0)
      for (const member of [a, b]) {
        const refusal = { code: 'limit-exceeded', outcome: 'not-applied' }
        await expect(member.run(30_001)).rejects.toMatchObject(refusal)
      }
      expect(await b.run(30_000, { id: 'large' })).toBe(1)
      await a.run(10, { ignoreQuota: true })
      expect(await b.run(20)).toBe(3)
      await Promise.all(group.map((member) => member.stop()))
    }),
  )
})
