/** Bugs in the failure detectors, in gossip and in the CRDTs. */
const before = (scenario) => (id, file, from, to, breaks) => ({
  id,
  scenario,
  file: `src/${file}.ts`,
  from,
  to,
  breaks,
})
const [swim, phi, gossip, processes] = ['swimRuns', 'phiRuns', 'gossipRuns', 'gossip'].map(before)

export const epidemics = [
  swim(
    'swim-refutes-in-place',
    'core/protocols/swim/dissemination',
    'this.setOwn(incarnation + 1,',
    'this.setOwn(incarnation,',
    'a refutation does not beat the suspicion',
  ),
  swim(
    'swim-old-suspicion-counts',
    'core/protocols/swim/message',
    'return update[1] > current[1]',
    "return update[1] > current[1] || update[2] === 'suspect'",
    'a refuted suspicion comes back',
  ),
  swim(
    'swim-believes-any-death',
    'core/protocols/swim/dissemination',
    'this.onDeathReport(update, current)',
    'this.apply(update, true)',
    'a member that was cut off makes healthy ones look dead',
  ),
  swim(
    'swim-ignores-own-pause',
    'core/protocols/failure-detection/running-clock',
    'lateMs > this.toleranceMs ? lateMs : 0',
    '0',
    'a paused member suspects one whose ack waits in its socket',
  ),
  phi(
    'phi-counts-own-pause',
    'core/protocols/failure-detection/running-clock',
    'lateMs > this.toleranceMs',
    'false',
    'a paused member suspects all others',
  ),
  phi(
    'phi-trusts-wall-clock',
    'core/protocols/phi-accrual/phi-accrual',
    ' || this.isOverdue(existing)',
    '',
    'a member that restarts with an earlier clock stays dead',
  ),
  gossip(
    'crdt-tombstone-loses',
    'core/protocols/crdt/entry',
    'return isLive(other)',
    'return isLive(cell)',
    'a deleted item stays',
  ),
  gossip(
    'crdt-write-behind-seen',
    'core/protocols/crdt/crdts',
    'Math.max(seen + 1, this.nextVersion())',
    'this.nextVersion()',
    'a write with a slow clock loses to one that it has seen',
  ),
  gossip(
    'gossip-never-repairs',
    'core/protocols/gossip/gossip',
    'else if (!agrees) this.sendRepair(peer, message)',
    '',
    'what the rumors have missed never arrives',
  ),
  processes(
    'gossip-replica-id-reused',
    'features/peer-to-peer/gossip/gossip',
    "random.id('gossip-replica').slice(0, 16)",
    "'same'",
    'replicas overwrite each other’s counts',
  ),
  processes(
    'gossip-forgets-deletions',
    'features/peer-to-peer/gossip/gossip',
    '{ id, wallMs, retainMs }',
    '{ id, wallMs, retainMs: 500 }',
    'a replica that was cut off brings a deleted item back',
  ),
]
