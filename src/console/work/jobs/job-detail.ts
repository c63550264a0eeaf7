/**
 * One job with its attempts and its log.
 */
import { readJournal } from '../../../jobs/core/job-client.ts'
import { decodeAttempt } from '../../../jobs/core/worker/lease-format.ts'
import { type JobEntry, summarizeJournal } from '../../../jobs/job/journal.ts'
import type { JournalEntry, StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { WorkAttempt, WorkDetail } from '../contract.ts'
import { missingVersion, surroundingsOf } from '../runs/open-calls.ts'
import { failureOf } from '../values.ts'
import { actionsOf } from './actions.ts'
import { entryOf, factsOf, finalError, type Reading, unreadable, valuesOf } from './stored-entry.ts'

const attemptsMax = 100

export async function jobDetail(reading: Reading, job: StoredJob): Promise<WorkDetail> {
  const { store, name } = reading
  const journal = job.entries === 0 ? [] : await readJournal(store, name, job.id, 0)
  const plain = {
    ...entryOf(reading, job),
    summary: undefined,
    actions: actionsOf('job', job),
    facts: factsOf(reading, job),
  }
  const isQueued = job.status === 'delayed' || job.status === 'waiting'
  const around = isQueued ? await surroundingsOf(store, reading.nowMs, []) : undefined
  const version = around && missingVersion(around, name, job)
  try {
    const { notes, ...read } = decoded(reading, job, journal.slice(0, job.entries))
    if (version !== undefined)
      notes.unshift(`No live worker has version ${version}. Deploy one, so that the job can start.`)
    return { ...plain, ...read, notes }
  } catch (error) {
    return { ...plain, values: valuesOf(reading, job), notes: [unreadable(error)] }
  }
}

function decoded(reading: Reading, job: StoredJob, journal: readonly JournalEntry[]) {
  const { id, status, changedAtMs } = job
  const attempt = decodeAttempt(job.attempt)
  const entries = journal.map((entry) => reading.values.decodeEntry(id, entry) as JobEntry)
  const { attempts, logs } = summarizeJournal(job, entries)
  const list: WorkAttempt[] = attempts
    .slice(-attemptsMax)
    .map(({ error, ...times }) => ({ ...times, status: 'failed', ...failureOf(error) }))
  const error = finalError(reading.values, job)
  const last = error && failureOf(error)
  // A full journal lacks the last attempt.
  if (last !== undefined && last.stack !== list.at(-1)?.stack)
    list.push({ attempt, status, endedAtMs: changedAtMs, ...last })
  if (status === 'running') list.push({ attempt, status, startedAtMs: changedAtMs })
  if (status === 'completed') list.push({ attempt, status, endedAtMs: changedAtMs })
  const cut = `Only the last ${attemptsMax} of ${attempts.length} failed attempts are shown.`
  return {
    values: valuesOf(reading, job, error),
    attemptList: list,
    logs: logs.map(({ line, ...at }) => ({ ...at, text: line })),
    notes: attempts.length > attemptsMax ? [cut] : [],
  }
}
