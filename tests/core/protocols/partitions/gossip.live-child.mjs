/** A member by both failure detectors, with a replica of a set and of a counter. */
import { membership, phiAccrual, swim } from 'holdfast/coordination'
import { gossip, orSet, pnCounter } from 'holdfast/data'
import { node, serve } from './member.mjs'

const everyMs = 100
const groups = [swim({ everyMs }), phiAccrual({ everyMs })].map((detector) =>
  membership(node, detector.detector, { detector }),
)
const items = gossip(node, 'items', { state: orSet(), everyMs }).state
const additions = gossip(node, 'additions', { state: pnCounter(), everyMs }).state
const shown = ({ process, state }) => (state === 'alive' ? process : `${process}?`)

await Promise.all(groups.map((group) => group.join()))
await serve({
  members: () => groups.map((group) => group.current().map(shown).join('')).join(' '),
  state: () => `${items.values()} ${additions.value()}`,
  delete: items.delete,
  add(item) {
    items.add(item)
    additions.add(1)
  },
  pid: () => process.pid,
})
