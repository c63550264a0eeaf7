/**
 * Reads the unfinished decisions of a store through its index of due times, which settled decisions have left. So the cost
 * does not depend on how many have ended, and no process needs to run.
 */
import { CapabilityMissingError, isHoldfastError } from '../../../errors/errors.ts'
import type { RecordStore, StoredRecord } from '../../../ports/record-store.ts'
import { decisionSpace } from '../conditional-write.ts'
import { toDecision } from '../decision.ts'
import { decodeDocument } from '../decision-document.ts'
import type { Decision } from '../types.ts'
import {
  type Attention,
  attentionOf,
  isDue,
  type Progress,
  type WatchedFamily,
} from './attention.ts'

export interface OpenDecision {
  readonly name: string
  readonly stored: Decision<never, never>
  readonly progress: Progress
  readonly attention: Attention | undefined
  /** If it is due and no process works on its definition: for how long nothing has happened. */
  readonly unownedMs?: number | undefined
}

export interface OpenDecisions {
  /** In each family, the one that is due earliest comes first. */
  readonly open: readonly OpenDecision[]
  /** There are more than `openMax` in a family, or one cannot be read. Those may need attention too. */
  readonly isPartial: boolean
}

const openMax = 1_000

type Listed = StoredRecord & { readonly dueInMs?: number }

export async function readOpenDecisions(
  records: RecordStore,
  families: readonly WatchedFamily[],
  nowMs: number,
): Promise<OpenDecisions> {
  const parts: OpenDecisions[] = []
  // One at a time: the application needs its connections.
  for (const family of families)
    parts.push(classify(family, await listRecords(records, family.prefix), nowMs))
  return {
    open: parts.flatMap(({ open }) => open),
    isPartial: parts.some(({ isPartial }) => isPartial),
  }
}

/** Without `listDue`, settled decisions count towards the limit. */
async function listRecords(records: RecordStore, prefix: string): Promise<readonly Listed[]> {
  const due = await records.listDue?.(decisionSpace, { prefix, limit: openMax }).catch((error) => {
    if (!(error instanceof CapabilityMissingError)) throw error
  })
  if (due !== undefined) return due
  const page = await records.list(decisionSpace, { after: prefix, limit: openMax })
  return page.filter(({ key }) => key.startsWith(prefix))
}

function classify(family: WatchedFamily, listed: readonly Listed[], nowMs: number): OpenDecisions {
  const lastDueInMs = listed.at(-1)?.dueInMs
  const hasReadAllDue = lastDueInMs !== undefined && !isDue(lastDueInMs)
  let isPartial = listed.length === openMax && !(family.isPatient && hasReadAllDue)
  const read = listed.flatMap(({ key, value, dueInMs }) => {
    try {
      const document = decodeDocument(key, value)
      if (document.status === 'settled') return []
      const stored = toDecision<never, never>(key, document)
      const progress = family.progressOf(stored)
      const [, name = ''] = key.split('/')
      const pausedUntilMs = stored.owner === undefined ? document.pausedUntilMs : undefined
      const definition = `${name}/${progress.version}`
      return { name, stored, progress, dueInMs, pausedUntilMs, definition }
    } catch (error) {
      if (!isHoldfastError(error)) throw error
      isPartial = true
      return []
    }
  })
  const running = read.filter(({ stored, dueInMs }) => stored.owner && !isDue(dueInMs))
  const served = new Set(running.map(({ definition }) => definition))
  const open = read.map(({ name, stored, progress, definition, ...times }): OpenDecision => {
    const isQueued = stored.owner === undefined && served.has(definition)
    const isUnowned = isDue(times.dueInMs) && !progress.isParked && !served.has(definition)
    const activeAtMs = Math.max(progress.activeAtMs, times.pausedUntilMs ?? 0)
    return {
      name,
      stored,
      progress,
      unownedMs: isUnowned ? nowMs - activeAtMs : undefined,
      attention: attentionOf(progress, { ...times, isQueued }, nowMs),
    }
  })
  return { open, isPartial }
}
