/**
 * One job with its attempts and its log.
 */

import type { JournalEntry, StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { readJournal } from '../../../../features/jobs/core/job-client.ts'
import { decodeAttempt } from '../../../../features/jobs/core/worker/lease-format.ts'
import { readAnnouncedWorkers } from '../../../../features/jobs/core/worker/presence.ts'
import { type JobEntry, summarizeJournal } from '../../../../features/jobs/job/journal.ts'
import { quotaNote } from '../health/obstacles.ts'
import { findMissingVersion, readSnapshot } from '../runs/open-calls.ts'
import type { WorkAttempt, WorkDetail } from '../types.ts'
import { formatFailure } from '../values.ts'
import { allowedActions } from './actions.ts'
import {
  decodeFinalError,
  decodeValues,
  pausedNote,
  type ReadContext,
  toEntry,
  toFacts,
  unreadableText,
} from './stored-entry.ts'

const attemptsMax = 100

export async function readJobDetail(context: ReadContext, job: StoredJob): Promise<WorkDetail> {
  const { store, name } = context
  const journal = job.entries === 0 ? [] : await readJournal(store, name, job.id, 0)
  const base = {
    ...toEntry(context, job),
    summary: undefined,
    actions: allowedActions('job', job),
    facts: toFacts(context, job),
  }
  const isQueued = job.status === 'delayed' || job.status === 'waiting'
  const snapshot = isQueued ? await readSnapshot(store, context.nowMs, []) : undefined
  const version = snapshot && findMissingVersion(snapshot, name, job)
  const workers =
    job.status === 'waiting' && store.admin ? await readAnnouncedWorkers(store.admin) : []
  const quota = quotaNote(
    workers.filter((worker) => worker.name === name),
    job.group,
  )
  try {
    const { notes, ...decoded } = decodeJournal(context, job, journal.slice(0, job.entries))
    if (quota !== undefined) notes.unshift(quota)
    if (version !== undefined)
      notes.unshift(`No live worker has version ${version}. Deploy one, so that the job can start.`)
    if (base.flags?.includes('paused')) notes.unshift(pausedNote(name))
    return { ...base, ...decoded, notes }
  } catch (error) {
    return { ...base, values: decodeValues(context, job), notes: [unreadableText(error)] }
  }
}

function decodeJournal(context: ReadContext, job: StoredJob, journal: readonly JournalEntry[]) {
  const { id, status, changedAtMs } = job
  const attempt = decodeAttempt(job.attempt)
  const entries = journal.map((entry) => context.values.decodeEntry(id, entry) as JobEntry)
  const { attempts, logs } = summarizeJournal(job, entries)
  const list: WorkAttempt[] = attempts
    .slice(-attemptsMax)
    .map(({ error, ...times }) => ({ ...times, status: 'failed', ...formatFailure(error) }))
  const error = decodeFinalError(context.values, job)
  const last = error && formatFailure(error)
  // A full journal lacks the last attempt.
  if (last !== undefined && last.stack !== list.at(-1)?.stack)
    list.push({ attempt, status, endedAtMs: changedAtMs, ...last })
  if (status === 'running') list.push({ attempt, status, startedAtMs: changedAtMs })
  if (status === 'completed') list.push({ attempt, status, endedAtMs: changedAtMs })
  const limitNote = `Only the last ${attemptsMax} of ${attempts.length} failed attempts are shown.`
  return {
    values: decodeValues(context, job, error),
    attemptList: withRetries(list, entries),
    logs: logs.map(({ line, ...at }) => ({ ...at, text: line })),
    notes: attempts.length > attemptsMax ? [limitNote] : [],
  }
}

/** Attempts count from 1 again after a retry, so each retry is marked. */
function withRetries(
  attempts: readonly WorkAttempt[],
  entries: readonly JobEntry[],
): WorkAttempt[] {
  const list = [...attempts]
  for (const entry of entries) {
    if (entry.type !== 'retried' || entry.atMs === undefined) continue
    const { atMs } = entry
    const before = list.findLastIndex(
      ({ startedAtMs, endedAtMs }) => (startedAtMs ?? endedAtMs ?? atMs) < atMs,
    )
    list.splice(before + 1, 0, { status: 'retried', endedAtMs: atMs })
  }
  return list
}
