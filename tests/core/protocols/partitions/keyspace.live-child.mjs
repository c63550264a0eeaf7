/**
 * A member of two keyspaces and of replicated sessions.
 */
import { rmSync } from 'node:fs'
import { keyspace, replicated, sessions } from 'holdfast/data'
import { members, name, node, serve } from './member.mjs'

const placement = { members, copies: 3, folder: name }
const spaceOf = (consistency) =>
  keyspace(node, consistency, { ...placement, consistency, timeoutMs: 2_000 })
const features = {
  linearizable: spaceOf('linearizable'),
  causal: spaceOf('causal'),
  logins: sessions(node, 'logins', { idleMs: 3_600_000, store: replicated(placement) }),
}
const statusOf = async (feature) => (await node.publications.read())[`copies/${feature}`][0]
await serve({
  async isReady() {
    const all = ['keyspace/linearizable', 'keyspace/causal', 'sessions/logins']
    return (await Promise.all(all.map(statusOf))).every(({ isReady }) => isReady)
  },
  causalVector: async () => String((await statusOf('keyspace/causal')).vector),
  use: (feature, method, ...input) => features[feature][method](...input),
  wipe: (member) => rmSync(member, { recursive: true }),
})
