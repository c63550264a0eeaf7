import { expect, it } from 'vitest'
import {
  exitCodeOfStatus,
  formatClusterStatus,
  mergeStatuses,
} from '../../../../src/tools/cli/cluster/cluster-status.ts'

const configuration = {
  voters: ['a', 'b', 'c'],
  outgoing: [],
  learners: [],
  retired: [],
  addresses: { a: 'a:1', b: 'b:1', c: 'c:1' },
}
const respond = (id: string, clusterIncarnation: string, raft = {}) => ({
  address: `${id}:2`,
  report: {
    id,
    clusterIncarnation,
    raft: { role: 'leader', term: 1, configuration, followers: [], ...raft },
  },
})

it('members with different histories are a conflict, and a deposed leader or a new member is none', () => {
  const split = mergeStatuses([respond('a', 'one'), respond('b', 'two'), respond('c', 'two')])
  expect(formatClusterStatus(split)).toContain('(a) and (b, c) are separate clusters')
  const whole = mergeStatuses([respond('a', 'one'), respond('b', 'one'), respond('c', '')])
  expect(whole.conflict).toBeUndefined()
})

it('members that have moved are listed once, at their new addresses', () => {
  const { members } = mergeStatuses([respond('a', 'one', { moved: { b: 'b:2' } })])
  expect(members.map(({ address }) => address)).toEqual(['a:2', 'b:2', 'c:1'])
})

it('a voter is listed although a new member responds at its address', () => {
  const successor = { ...respond('d', '', { role: 'follower', term: 0 }), address: 'c:1' }
  const { members } = mergeStatuses([respond('a', 'one'), respond('b', 'one'), successor])
  expect(members.slice(2)).toMatchObject([
    { id: 'c', address: 'c:1', membership: 'voter', answers: false },
    { id: 'd', address: 'c:1', membership: 'none', answers: true },
  ])
})

/** The leader `a`, and the other voters as they differ from a healthy one. `undefined` does not respond. */
function clusterWith(others: Record<string, object | undefined>) {
  const voters = ['a', ...Object.keys(others)]
  const addresses = Object.fromEntries(voters.map((id) => [id, `${id}:2`]))
  const followers = voters.map((id) => ({ id, mode: 'replicating', match: 9_000, ...others[id] }))
  const shared = { configuration: { ...configuration, voters, addresses }, commit: 9_000 }
  const responses = Object.entries(others).flatMap(([id, raft]) =>
    raft ? respond(id, 'one', { ...shared, role: 'follower', leader: 'a', ...raft }) : [],
  )
  return mergeStatuses([respond('a', 'one', { ...shared, followers }), ...responses])
}

it.each([
  ['three healthy voters', { b: {}, c: {} }, 0],
  ['a single voter', {}, 0],
  ['four of five', { b: {}, c: {}, d: {}, e: undefined }, 0],
  ['two voters', { b: {} }, 2],
  ['a dead voter', { b: {}, c: undefined }, 2],
  ['a stalled disk', { b: {}, c: { diskStalled: true } }, 2],
  ['a voter without a leader', { b: {}, c: { leader: undefined } }, 2],
  ['a voter that is far behind', { b: {}, c: { match: 10 } }, 2],
])('the exit code with %s', (_, others, code) => {
  expect(exitCodeOfStatus(clusterWith(others))).toBe(code)
})

it('a stalled disk and the risk are named', () => {
  expect(formatClusterStatus(clusterWith({ b: {}, c: { diskStalled: true } }))).toMatch(
    /the disk of c is stalled\none more failure would stop the cluster$/,
  )
})
