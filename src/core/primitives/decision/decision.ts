/**
 * Operations on decisions for callers other than the owner: read, send a request, and force an outcome. One record holds the
 * owner, epoch, state, requests and outcome, so every change is a single compare-and-set. See `Decisions` for the guarantees,
 * and docs/internals/design/coordination.md for the design.
 */
import { OutcomeUnknownError } from '../../errors/errors.ts'
import { requireInteger, requireText } from '../../options/arguments.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import {
  decisionSpace,
  type WriteOptions,
  withStoreRetries,
  writeDocument,
} from './conditional-write.ts'
import { type DecisionDocument, decodeDocument } from './decision-document.ts'
import type { Decided, Decision, Decisions } from './types.ts'

export const centuryMs = 3_155_760_000_000
export const retainMsDefault = 604_800_000
const requestsMax = 32
/** Every conflict means that another writer made progress, so this many in a row indicate a broken store. */
const conflictsMax = 200

interface VersionedDocument {
  readonly version: bigint
  readonly document: DecisionDocument
}

/**
 * Reads and decides durable decisions in a record store. A decision is the primitive below sagas and TCC: each key gets
 * at most one outcome.
 */
export function decisions(
  runtime: Runtime,
  records: RecordStore,
  /** How long tombstones are kept. 1_000 to 100 years. Default 7 days. */
  { retainMs = retainMsDefault }: { readonly retainMs?: number } = {},
): Decisions {
  requireInteger('retainMs', retainMs, 1_000, centuryMs)
  const context = { runtime, records }

  async function read(key: string): Promise<VersionedDocument | undefined> {
    requireText('key', key, 512)
    const stored = await withStoreRetries(runtime, () => records.get(decisionSpace, key))
    return stored && { version: stored.version, document: decodeDocument(key, stored.value) }
  }

  /** Reads the decision and calls `step` until it returns a result. */
  async function retryOnConflict<T>(
    key: string,
    step: (current: VersionedDocument | undefined) => Promise<T | undefined>,
  ): Promise<T> {
    for (let conflict = 0; conflict < conflictsMax; conflict += 1) {
      const result = await step(await read(key))
      if (result !== undefined) return result
    }
    throw new OutcomeUnknownError(`"${key}" changed ${conflictsMax} times while it was read`)
  }

  return {
    async find<State, Outcome>(key: string) {
      const current = await read(key)
      return current && toDecision<State, Outcome>(key, current.document)
    },

    async list<State, Outcome>({
      prefix,
      after = prefix,
      limit,
    }: Parameters<Decisions['list']>[0]) {
      const page = { after: after > prefix ? after : prefix, limit }
      const stored = await withStoreRetries(runtime, () => records.list(decisionSpace, page))
      return stored
        .filter(({ key }) => key.startsWith(prefix))
        .map(({ key, value }) => toDecision<State, Outcome>(key, decodeDocument(key, value)))
    },

    async request(key, request, epoch, when) {
      requireText('request id', request.id, 200)
      return retryOnConflict(key, async (current) => {
        if (current === undefined) return 'absent'
        const { document, version } = current
        const { status, owner, requests } = document
        if (status === 'settled') return 'settled'
        if (requests.some((pending) => pending.id === request.id)) return 'stored'
        if (when?.(toDecision(key, document)) === false) return 'settled'
        if (epoch !== undefined && epoch !== document.epoch) return 'absent'
        if (requests.length >= requestsMax) return 'full'
        const next = { ...document, requests: [...requests, request] }
        const due: WriteOptions = owner === undefined ? { dueInMs: 0, wakes: true } : {}
        const written = await writeDocument(context, key, next, version, due)
        // Requests do not change the stamp, so after an unknown outcome only the id shows whether ours was stored.
        const isStored = written?.document.requests.some((pending) => pending.id === request.id)
        return isStored ? 'stored' : undefined
      })
    },

    async decide<State, Outcome>(
      key: string,
      outcome: Outcome,
      { when = () => true, followUp = false }: Parameters<Decisions['decide']>[2] = {},
    ) {
      const stamp = runtime.random.id('decision-stamp')
      const result = await retryOnConflict<Decided<Outcome> | 'refused'>(key, async (current) => {
        const before = current?.document
        if (before !== undefined && before.status !== 'open') {
          return { outcome: before.outcome as Outcome, won: before.stamp === stamp }
        }
        if (!when(before && toDecision<State, Outcome>(key, before))) return 'refused'
        const document: DecisionDocument = {
          format: 2,
          status: followUp ? 'resolved' : 'settled',
          epoch: before?.epoch ?? 0,
          stamp,
          requests: followUp ? (before?.requests ?? []) : [],
          outcome,
          state: before?.state ?? null,
        }
        const writeOptions: WriteOptions = followUp
          ? { dueInMs: 0, wakes: true }
          : { dueInMs: 'never', expiresInMs: retainMs }
        const version = current?.version ?? 'absent'
        const written = await writeDocument(context, key, document, version, writeOptions)
        return written && { outcome, won: true }
      })
      return result === 'refused' ? undefined : result
    },
  }
}

export function toDecision<State, Outcome>(
  key: string,
  document: DecisionDocument,
): Decision<State, Outcome> {
  const { format: _, stamp: __, pausedUntilMs: ___, owner, outcome, state, ...rest } = document
  return {
    ...rest,
    key,
    state: state as State,
    ...(owner === undefined ? {} : { owner }),
    ...(rest.status === 'open' ? {} : { outcome: outcome as Outcome }),
  }
}

/** Retention may only be shortened, because related data is kept for the default period. */
export function requireRetention(subject: string, retainMs: number | undefined): void {
  if (retainMs !== undefined)
    requireInteger(`retainMs ${subject}`, retainMs, 1_000, retainMsDefault)
}
