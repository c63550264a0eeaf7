/** Logical clocks: wall clocks put an effect before its cause; Lamport, hybrid and vector clocks do not. */
import { holdfast } from 'holdfast'
import { hybridClock, lamportClock, vectorClock } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const clock = hybridClock(node, 'orders')
await clock.now()

console.log(
  'An order comes from a machine whose clock is 300 ms ahead. Does its reply sort after it?',
)
const orderedAtMs = Date.now() + 300
console.log('  wall clock:', Date.now() > orderedAtMs)
const ordered = `${new Date(orderedAtMs).toISOString()}-0000`
clock.receive(ordered)
console.log('  hybrid clock:', (await clock.now()) > ordered)
const replied = lamportClock().receive(41n)
console.log(`  Lamport clock: ${replied > 41n} (the order has 41, the reply ${replied})`)

console.log('Ann and Bob edit one version without seeing each other. Vector clocks:')
const version = vectorClock('ann:1')
const [ofAnn, ofBob] = [version.tick('ann'), version.tick('bob')]
console.log(`  the version (${version}) and Bob's edit (${ofBob}): ${version.compare(ofBob)}`)
console.log(`  Ann's edit (${ofAnn}) and Bob's edit (${ofBob}): ${ofAnn.compare(ofBob)}`)
console.log(
  '\nNotice: only a vector clock can tell that two changes are concurrent, and so need a merge.',
)
await node.stop()
