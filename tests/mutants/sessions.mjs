/** Bugs in the sessions of visitors. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'logins',
  file: `src/features/stores/sessions/${file}`,
  from,
  to,
  breaks,
})

export const logins = [
  mutant(
    'session-conflict-ignored',
    'sessions-part.ts',
    "if (!(await records.put(claims.handle, record, lookup.version))) return 'conflict'",
    'await records.put(claims.handle, record, lookup.version)',
    'a change that lost against another is confirmed',
  ),
  mutant(
    'logout-conflict-ignored',
    'sessions-part.ts',
    "? undefined : 'conflict'",
    '? undefined : undefined',
    'a logout that meets a change leaves the session alive',
  ),
  mutant(
    'renewal-outlives-logout',
    'sessions-part.ts',
    'before !== undefined && before.owner === content.owner',
    'false',
    'a session that is renewed during a logout everywhere stays alive',
  ),
  mutant(
    'old-id-sees-login',
    'session-records.ts',
    'data: previous.data,',
    'data,',
    'the id from before a login gets its privileges during the grace period',
  ),
]
