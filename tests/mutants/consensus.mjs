/** Bugs in consensus groups and coherent caches: a command twice, two decisions, an old read. */
const of = (scenario) => (id, file, from, to, breaks) => ({ id, scenario, file, from, to, breaks })
const [ofGroup, ofCache] = [of('consensus'), of('mesi')]

export const consensus = [
  ofGroup(
    'command-id-forgotten',
    'src/features/coordination/consensus/member/result-cache.ts',
    'this.add(id, head + result, sorted === fingerprint ? undefined : sorted)',
    '',
    'a repeated command takes effect twice',
  ),
  ofGroup(
    'read-without-barrier',
    'src/features/coordination/consensus/group.ts',
    'linearizable: reads(true)',
    'linearizable: reads(false)',
    'a member that is behind answers a read',
  ),
  ofGroup(
    'unknown-command-repeated',
    'src/features/coordination/consensus/group.ts',
    "isRepeatable ? 'repeatable' : 'once'",
    "'none'",
    'a command whose outcome is unknown counts as not applied',
  ),
  ofGroup(
    'later-proposal-wins',
    'src/features/coordination/consensus/decisions.ts',
    'decisions.chosen[key] === undefined && ',
    '',
    'a key is decided twice',
  ),
  ofCache(
    'near-hit-without-lease',
    'src/core/protocols/mesi/cache.ts',
    'return this.isLeased(nowMs)',
    'return true',
    'a process that is cut off goes on reading',
  ),
  ofCache(
    'lost-owner-leaves-old-value',
    'src/core/protocols/mesi/directory.ts',
    'line.value = undefined\n        owned += 1',
    'owned += 1',
    'the value from before a dead owner comes back',
  ),
  of('mesiFailover')(
    'directory-outlives-its-lease',
    'src/features/caches/mesi/directory-election.ts',
    'remainingMs: () => held.remainingMs()',
    'remainingMs: () => Infinity',
    'read leases of two directories overlap',
  ),
]
