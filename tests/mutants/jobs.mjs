/** Bugs in map-reduce and training: a wrong answer, a job that never ends, or files that stay. */
const mutant = (id, file, from, to, breaks) => ({
  id,
  scenario: 'jobs',
  file: `src/features/batch/${file}.ts`,
  from,
  to,
  breaks,
})

export const jobs = [
  mutant(
    'ended-task-is-reopened',
    'tasks/task-table',
    'task.end === undefined ? change(task) : undefined',
    'change({ ...task, end: undefined })',
    'a second copy reopens a task that has ended',
  ),
  mutant(
    'damaged-block-is-read',
    'map-reduce/block-store',
    'text.startsWith(checksumOf(block))',
    "text !== ''",
    'damaged map output reaches the results',
  ),
  mutant(
    'lost-maps-do-not-run-again',
    'map-reduce/map-reduce',
    "await computation.reset('map', lost)",
    '',
    'a job fails when one block is lost',
  ),
  mutant(
    'merge-is-not-stable',
    'map-reduce/sorted-runs',
    '.key <= (',
    '.key < (',
    'values reach reduce out of the order of the input',
  ),
  mutant(
    'results-stay-for-ever',
    'tasks/coordinator',
    "!isSwept && 'output' in result",
    "'output' in result",
    'the files of finished jobs are never removed',
  ),
  mutant(
    'rounds-share-their-tasks',
    'learning/rounds',
    `\`round \${round}\``,
    "'round'",
    'after a takeover, sums of one round count in the next',
  ),
]
