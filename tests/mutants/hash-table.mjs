/** Bugs in Kademlia. */
export const hashTable = [
  [
    'lookup-ends-early',
    'lookup.ts',
    'others < bucketSize',
    'others < 1',
    'a lookup ends before the closest members have answered',
  ],
  [
    'lookup-misses-handover',
    'replication.ts',
    'if (!first.hasMetSilence)',
    'if (first)',
    'a value is absent while its holder leaves',
  ],
  [
    'version-from-clock-alone',
    'replication.ts',
    '(newest?.version?.[0] ?? 0) + 1',
    '0',
    'the write of a member with a slow clock is lost',
  ],
  [
    'old-copy-overwrites',
    'values.ts',
    '!isNewer(version, old.version)',
    'false',
    'a repair undoes a write',
  ],
  [
    'leaves-without-handover',
    'kademlia.ts',
    'republish(state)',
    '',
    'a member takes its values with it',
  ],
  [
    'copies-never-repaired',
    'contacts.ts',
    'toRepair.add(key)',
    'void key',
    'copies do not follow joins and deaths',
  ],
  [
    'sides-never-merge',
    'kademlia.ts',
    'ping(state, seed.address)',
    '',
    'a partition outlasts its healing',
  ],
].map(([id, file, from, to, breaks]) => ({
  id,
  scenario: 'kademlia',
  file: `src/core/protocols/kademlia/${file}`,
  from,
  to,
  breaks,
}))
