/**
 * A member of two replicated counters, one by Raft and one by Paxos.
 */
import { paxos, raft, stateMachine } from 'holdfast/coordination'
import { members, node, serve } from './member.mjs'

const counterBy = (name, protocol) =>
  stateMachine(node, name, {
    protocol: protocol({ members, timeoutMs: 2_000 }),
    initial: { total: 0 },
    apply: (state) => ++state.total,
  })
const counters = { raft: counterBy('raft', raft), paxos: counterBy('paxos', paxos) }
await serve({
  add: (name, id) => counters[name].run('add', { id }),
  read: (name) => counters[name].read(({ total }) => total),
  leader: async (name) => (await node.publications.read())[`state-machine/${name}`].leader,
})
