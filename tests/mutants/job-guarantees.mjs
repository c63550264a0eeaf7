/** Wrong defaults and bounds of jobs and workflows. No scenario sees them; the tests of the guides' guarantees do. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'jobGuarantees',
  file: `src/features/jobs/${file}.ts`,
  from,
  to,
  breaks,
})

export const jobGuarantees = [
  mutant(
    'failed-job-expires-after-a-day',
    'core/options',
    '14 * dayMs',
    'dayMs',
    'failed jobs are kept for a day',
  ),
  mutant(
    'job-backoff-without-its-cap',
    'job/failure',
    'capMs: 60_000',
    'capMs: 600_000',
    'a retry waits for up to ten minutes',
  ),
  mutant(
    'job-rate-saves-up',
    'core/worker/limits',
    'Math.min(burst, storedTokens +',
    'Math.min(Math.max(100, burst), storedTokens +',
    '100 jobs start at once after idling',
  ),
  mutant(
    'longer-input-is-the-same',
    '../../core/values/same-value',
    'a.length === b.length && ',
    '',
    'an id is reused with another array, and no error says so',
  ),
  mutant(
    'first-signal-ids-are-kept',
    'workflow/continuation/message-ids',
    'read.toReversed().map',
    'read.map',
    'a recent signal is read twice after `continueAsNew`',
  ),
]
