/** Bugs in atomic commitment: TCC, two-phase and three-phase commit. */
const mutant = (id, scenario, file, from, to, breaks) => ({
  id,
  scenario,
  file: `src/features/transactions/${file}`,
  from,
  to,
  breaks,
})

export const commits = [
  mutant(
    'decision-saved-after-commit',
    'commit',
    'coordinator/phases/coordinate.ts',
    'const { won } = await ownership.resolve(',
    'await runSecondPhase(round, participants, proposed.status)\nconst { won } = await ownership.resolve(',
    'participants commit before the decision is stored',
  ),
  mutant(
    'cancel-without-tombstone',
    'commitMatrix',
    'participant/transitions.ts',
    'new: tombstone,',
    'new: replay,',
    'a try that comes after its cancel reserves for ever',
  ),
  mutant(
    'cancel-not-remembered',
    'commit',
    'participant/locked-transition.ts',
    'if (call) throwIfRefusal(checkResponse(yield guarded(call)))',
    "if (call && to === 'undone') return yield guarded(call)\nif (call) yield guarded(call)",
    'a cancel that comes twice gives back twice',
  ),
  mutant(
    'confirm-not-remembered',
    'commit',
    'participant/transitions.ts',
    "applied: { action: 'work', to: 'confirmed' },",
    "applied: { action: 'work', to: 'applied' },",
    'a confirm that comes twice books twice',
  ),
  mutant(
    'successor-trusts-old-log',
    'commit',
    'coordinator/phases/decide.ts',
    'round.presumeCalled()',
    '',
    'a new coordinator cancels nothing, since the log shows no try',
  ),
  mutant(
    'abort-presumed-after-last-resource',
    'commit',
    'coordinator/phases/decide.ts',
    "if (state.arbiter !== undefined) return arbitrate(round, participants, 'rolled-back')",
    '',
    'a new coordinator rolls back although the last resource has committed',
  ),
]
