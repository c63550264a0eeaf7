/** Bugs in the collection of log files. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'logCollection',
  file: `src/features/logs/${file}`,
  from,
  to,
  breaks,
})

export const logCollection = [
  mutant(
    'log-checkpoint-before-store',
    'collection-round.ts',
    'await save(session, tail, batch.before)',
    'await save(session, tail, batch.after)',
    'lines are lost when the collector dies between checkpoint and store',
  ),
  mutant(
    'log-batch-without-intent',
    'collection-round.ts',
    'await save(session, tail, batch.before)',
    '',
    'a batch that is read again is stored twice',
  ),
  mutant(
    'log-truncation-unnoticed',
    'files/file-tracker.ts',
    'if (file.revision === (tail.file?.revision ?? tail.finished)) {',
    'if (file.id === tail.fileId) {',
    'what is written after a truncation is never read',
  ),
  mutant(
    'log-copy-read-again',
    'files/matching.ts',
    "if (proof === 'time' || !mayBeLive(candidate)) return 'copy'",
    'if (!mayBeLive(candidate)) return undefined',
    'the copy that logrotate makes is collected as a file of its own',
  ),
]
