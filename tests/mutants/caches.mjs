/** Bugs in caches: an old value that stays, and a write that is lost. */
const mutant = (id, file, from, to, breaks) => ({ id, scenario: 'cache', file, from, to, breaks })

export const caches = [
  mutant(
    'fill-without-right',
    'src/features/caches/loads/fills.ts',
    'store.fill(lease, text, retainMs)',
    'store.put(name, lease.key, text, retainMs).then(() => true)',
    'a load from before a change puts the old value back',
  ),
  mutant(
    'near-copy-outlives-drop',
    'src/drivers/shared/cache/change-log.ts',
    'return changes.keys',
    'return []',
    'a near tier does not hear what others change',
  ),
  mutant(
    'journal-forgets-newer-value',
    'src/features/caches/write-behind.ts',
    'newer.version, dueInMs: saveEveryMs',
    'newer.version, expiresInMs: 0',
    'a value that is set during a save is never saved',
  ),
]
