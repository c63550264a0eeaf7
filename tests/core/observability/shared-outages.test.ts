/** What the default log and `logger()` write when many background tasks meet one outage. */
import { expect, it } from 'vitest'
import { DeadlineExceededError, UnavailableError } from '../../../src/core/errors/errors.ts'
import { eventLines } from '../../../src/core/observability/event-lines.ts'
import { eventSentence } from '../../../src/core/observability/event-sentence.ts'
import { logger } from '../../../src/core/observability/logger.ts'
import { trackOutage } from '../../../src/core/runtime/lifecycle/outage.ts'

const slow = (seconds = 5) => new DeadlineExceededError('unknown', `no response for ${seconds} s`)

function fixture(options = {}) {
  const time = { ms: 0 }
  const log = eventLines(() => time.ms)
  const lines: string[] = []
  const levels = { debug: 0, info: 0, warn: 0, error: 0 }
  const bridge = logger(
    Object.fromEntries(Object.keys(levels).map((level) => [level, () => levels[level]++])),
  )
  function event(name, fields) {
    bridge.event(name, fields)
    const line = log.line(name, fields)
    if (line !== undefined) lines.push(line.replace(/^\S+ holdfast /, ''))
  }
  const context = { runtime: { clock: { monotonicMs: () => time.ms } }, observer: { event } }
  const tasks = Array.from({ length: 20 }, (_, index) =>
    trackOutage(context, { task: `consumer ${index}`, ...options }),
  )
  return { time, log, lines, levels, tasks }
}

it('one outage gives one warning, one reminder for each round, and one recovery', () => {
  const { time, lines, levels, tasks } = fixture()
  for (const [index, task] of tasks.entries()) task.failed(slow(5 + index))
  time.ms = 30_000
  for (const task of tasks) task.failed(slow(35))
  for (const task of tasks) task.recovered()
  expect(lines).toEqual([
    'warn: consumer 0 is failing: DeadlineExceededError: no response for 5 s',
    'warn: consumer 0 is failing: DeadlineExceededError: no response for 35 s',
    'info: consumer 0 works again after 30 s',
  ])
  expect(levels).toEqual({ debug: 57, info: 1, warn: 2, error: 0 })
})

it('the summary counts the other tasks, and quotes each different error', () => {
  const { log, lines, levels, tasks } = fixture()
  for (const task of tasks.slice(1)) task.failed(slow())
  tasks[0].failed(new UnavailableError('Redis could not be reached'))
  expect(lines).toHaveLength(1)
  expect(log.takeSummaries()).toEqual([
    expect.stringMatching(
      /19 more failures.*\n.*no response.*\n +consumer 0: .*Redis could not be reached$/,
    ),
  ])
  expect(levels.warn).toBe(2)
})

it('a task that still fails after the others have recovered is reported', () => {
  const { time, lines, tasks } = fixture()
  for (const task of tasks) task.failed(slow())
  for (const task of tasks.slice(0, 19)) task.recovered()
  time.ms = 30_000
  tasks[19].failed(slow())
  expect(lines.at(-1)).toMatch(/^warn: consumer 19 is failing/)
})

it('a task that stopped while it was failing does not hide a later outage', () => {
  const { time, lines, tasks } = fixture()
  tasks[0].failed(slow())
  time.ms = 60_000
  tasks[1].failed(slow())
  expect(lines).toHaveLength(2)
})

it('hides neither a bug nor an event of the level error', () => {
  const { lines, tasks } = fixture()
  tasks[0].failed(slow())
  tasks[1].failed(new TypeError('a bug'))
  expect(lines[1]).toMatch(/a bug\n +at /)
  const severe = fixture({ failedEvent: 'cacheSaveFailed' })
  for (const task of severe.tasks) task.failed(slow())
  expect(severe.lines).toHaveLength(20)
  expect(severe.levels.error).toBe(20)
})

it('a failed registration reads well without the name of an entry', () => {
  expect(eventSentence('registrationFailed', { error: 'down' })).toBe(
    'an entry could not be registered: down; retrying',
  )
})
