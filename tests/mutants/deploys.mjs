/** Bugs that show when folders are wiped, members move, or members are replaced. */
const mutant = (id, scenario, file, from, to, breaks) => ({
  id: `deploy-${id}`,
  ...{ scenario, file: `src/${file}.ts`, from, to, breaks },
})
const host = 'protocol-hosts/raft'

export const deploys = [
  mutant(
    'founders-not-asked',
    'raftTwoWiped',
    `${host}/bootstrap`,
    'silent.length === 0 || isEnough',
    'true',
    'two members with empty folders begin a second group',
  ),
  mutant(
    'registry-not-asked',
    'raftFounderWiped',
    `${host}/bootstrap`,
    ', ...(directory?.() ?? [])',
    '',
    'the wiped founder of a state machine begins a second group',
  ),
  mutant(
    'founder-does-not-listen',
    'raftFounderWiped',
    `${host}/bootstrap`,
    'reason === undefined && waitedMs >= listenMs',
    'reason === undefined',
    'the wiped founder of a cluster begins a second one',
  ),
  mutant(
    'refusal-forgotten',
    'raftFounderWiped',
    `${host}/raft-host`,
    'await requireNotSuperseded(runtime.disk, folder, id)',
    '',
    'a refused founder begins a second group when the others are down',
  ),
  mutant(
    'refusal-ignored',
    'raftTwoWiped',
    `${host}/member`,
    "error.reason === 'disk' && isNewOrSoleVoter()",
    'false',
    'a member is not told that its folder is lost',
  ),
  mutant(
    'addresses-forgotten',
    'raftMoved',
    `${host}/transport/transport`,
    'advertised.get(peer), knownAddresses.get(peer),',
    'advertised.get(peer),',
    'members that move one after the other lose each other',
  ),
  mutant(
    'majority-not-checked',
    'raftReplaced',
    `${host}/member-api`,
    'options.force !== true',
    'false',
    'a removal leaves no live majority',
  ),
  mutant(
    'started-before-filled',
    'keyspaceReplaced',
    'data/keyspace/replicated-store',
    '(await open()).filled(stopping)',
    'void (await open())',
    'a keyspace whose members are replaced one at a time is empty',
  ),
  mutant(
    'stopped-before-copied',
    'keyspaceReplaced',
    'data/keyspace/replica-host',
    'await health.handOver(drainedAtMs)',
    '',
    'the last filled member stops while the new one copies from it',
  ),
  mutant(
    'namesake-unseen',
    'handOver',
    'primitives/peers/machine-host',
    ', ...peers.namesakes()]',
    ']',
    'a process hands nothing over to a successor of its name',
  ),
]
