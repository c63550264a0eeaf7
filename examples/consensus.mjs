/** Paxos: three processes propose different values at once, and all learn the same one. */
import { holdfast } from 'holdfast'
import { consensus, paxos } from 'holdfast/coordination'
import { otherwise, temporaryFolder } from './engine.mjs'

const members = ['shop-1', 'shop-2', 'shop-3'] // in real life, each on a machine of its own
const protocol = paxos({ members, folder: temporaryFolder(), timeoutMs: 60_000 })
const nodes = members.map((process) => holdfast({ namespace: 'examples', process, otherwise }))
const tenders = nodes.map((node) => consensus(node, 'tender', { protocol }))
await Promise.all(nodes.map((node) => node.start()))

const bids = ['acme', 'globex', 'initech']
const winners = await Promise.all(tenders.map((tender, at) => tender.propose('2026-07', bids[at])))
console.log(
  `Proposed at once: ${bids.join(', ')}. Distinct winners learned: ${new Set(winners).size}`,
)

const late = await tenders[0].propose('2026-07', 'umbrella')
console.log('A late proposal learns the same winner:', late === winners[0])
await Promise.all(nodes.map((node) => node.stop()))
console.log('\nNotice: which proposal wins is chance, but a chosen value never changes.')
