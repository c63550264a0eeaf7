import { expect, it } from 'vitest'
import { SnapshotMachine } from '../../../../src/core/protocols/chandy-lamport/snapshot-machine.ts'
import { distributedSnapshot } from '../../../../src/features/peer-to-peer/snapshot/distributed-snapshot.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'

const members = ['ann', 'bob']

function member({ node: { runtime }, another }: NodeFixture, process: string) {
  const identity = { ...runtime.identity, process, incarnation: process }
  const node = another({ runtime: { ...runtime, identity } })
  const heard: string[] = []
  const letters = distributedSnapshot<number, string>(node, 'letters', {
    members,
    record: () => heard.length,
    receive: (text) => heard.push(text),
  })
  return { node, heard, letters }
}

it(
  'CL-1: a stop waits until what was sent has arrived, but not for a member that is gone',
  withNode(async (fixture) => {
    const { clock } = fixture.node.runtime
    const [ann, bob] = [member(fixture, 'ann'), member(fixture, 'bob')]
    await Promise.all([ann.node.start(), bob.node.start()])
    for (let count = 0; count < 20; count++) ann.letters.send('bob', 'x'.repeat(60_000))
    await ann.node.stop()
    expect(bob.heard).toHaveLength(20)

    const beganMs = clock.monotonicMs()
    bob.letters.send('ann', 'too late')
    await bob.node.stop()
    expect(clock.monotonicMs() - beganMs).toBeLessThan(3_000)
  }),
)

function machineOfAnn() {
  const application = { record: () => '0', receive: () => {}, restore: () => true }
  return new SnapshotMachine({ self: 'ann', incarnation: 'new', members, application })
}

const segment = { sender: 'b', receiver: 'new', first: 0, items: [], received: 0 }
const local = { state: '0', inFlight: [] }

it('a malformed message is refused, and changes nothing', () => {
  const machine = machineOfAnn()
  machine.send('bob', '1')
  const epoch = [0, '']
  for (const message of [
    null,
    { kind: 'restore', epoch: ['9', ''], local },
    { kind: 'restore', epoch: [9, ''], local: { state: '0', inFlight: 5 } },
    { kind: 'segment', epoch, segment: { ...segment, sender: 7 } },
    { kind: 'segment', epoch, segment: { ...segment, received: 0.5 } },
    { kind: 'segment', epoch, segment: { ...segment, items: [null] } },
    { kind: 'segment', epoch, segment: { ...segment, items: [{ kind: 'report', number: 1 }] } },
  ]) {
    expect(() => machine.receive(0, 'bob', message as never)).toThrow(
      expect.objectContaining({ code: 'corrupt-data' }),
    )
  }
  machine.receive(0, 'bob', { kind: 'segment', epoch: [0, ''], segment })
  expect(machine.take().send).toMatchObject([{ message: { segment: { items: [{ text: '1' }] } } }])
})

it('after a restore, a late segment for the earlier start does not break the channel again', () => {
  const machine = machineOfAnn()
  machine.receive(0, 'bob', { kind: 'restore', epoch: [1, 'b'], local })
  const late = { ...segment, receiver: 'old' }
  machine.receive(0, 'bob', { kind: 'segment', epoch: [0, ''], segment: late })
  expect(machine.take().events).toEqual([])
})
