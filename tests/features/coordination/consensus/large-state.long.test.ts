import { expect, it } from 'vitest'
import { paxos, stateMachine } from '../../../../src/api/coordination.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

const probe = { note() {}, chance: (label: string) => label === 'early-snapshots' }
const protocol = paxos({ members: ['a'], folder: '/data' })

it(
  'a state that is too large for a snapshot of Paxos is reported, and a command can shrink it',
  () =>
    inVirtualTime(async (world, runtime) => {
      const events = new Set<string>()
      const observe = [{ event: (name: string) => void events.add(name) }]
      const node = world.node({ ...runtime, probe }, { process: 'a', observe })
      const text = stateMachine(node, 'text', {
        protocol,
        initial: { text: '' },
        apply(state, length: number) {
          if (length >= 0) state.text = '订'.repeat(length)
        },
      })
      async function resize(length: number): Promise<void> {
        await text.run(length, { ignoreQuota: true })
        for (let count = 0; count < 10; count++) await text.run(-1, { ignoreQuota: true })
      }
      await resize(52_000_000)
      expect(events).toContain('consensusStateNotJson')
      await resize(12_000_000)
      expect(events).toContain('consensusStateLarge')
      expect(events).not.toContain('consensusMemberFailed')
      await text.stop()
    }),
  300_000,
)
