import { expect, it } from 'vitest'
import { crashError, summarizeJournal } from '../../../../src/features/jobs/job/journal.ts'

const error = { message: 'down' }
const failed = (attempt) => ({ type: 'failed', attempt, error })
const lost = (attempt, isFree, process) => ({ type: 'lost', attempt, isFree, process })
const thrown = (attempt) => ({ attempt, error })
const crashed = (attempt) => ({ attempt, error: crashError })

it.each([
  ['running', 2, [], [crashed(1)]],
  ['completed', 2, [], [crashed(1)]],
  ['cancelled', 2, [{ type: 'stop', attempt: 2 }], [crashed(1)]],
  ['failed', 2, [], [crashed(1), crashed(2)]],
  ['delayed', 3, [failed(2)], [crashed(1), thrown(2), crashed(3)]],
  ['waiting', 2, [lost(2, false, 'p')], [crashed(1), { ...crashed(2), process: 'p' }]],
  ['waiting', 1, [lost(1, true)], [crashed(1), crashed(1)]],
  [
    'waiting',
    1,
    [failed(1), { type: 'retried', attempts: 2 }],
    [thrown(1), crashed(2), crashed(1)],
  ],
])(
  'shows the crashes of a %s job in attempt %i with the journal %j',
  (status, attempt, entries, attempts) => {
    expect(summarizeJournal({ status, attempt }, entries)).toStrictEqual({ attempts, logs: [] })
  },
)

it('shows at most 2_000 crashes, and assumes none if the journal is full', () => {
  const count = (length) =>
    summarizeJournal({ status: 'failed', attempt: 5_000 }, Array(length).fill({ type: 'log' }))
      .attempts.length
  expect([count(1_999), count(2_000)]).toEqual([2_000, 0])
})
