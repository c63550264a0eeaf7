/**
 * Operations on decisions for callers other than the owner: read, send a request, and force an outcome. One record holds the
 * owner, epoch, state, requests and outcome, so every change is a single compare-and-set. See `Decisions` for the guarantees,
 * and docs/internals/design/coordination.md for the design.
 */
import { OutcomeUnknownError } from '../../errors.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { decisionSpace, persist, type WriteTerms, writeDocument } from './conditional-write.ts'
import type { Decided, Decision, Decisions } from './decision-contract.ts'
import { type DecisionDocument, decodeDocument } from './decision-document.ts'

export const centuryMs = 3_155_760_000_000
export const retainMsDefault = 604_800_000
const requestsMax = 32
/** Every conflict means that another writer made progress, so this many in a row indicate a broken store. */
const racesMax = 200

interface Found {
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
  const site = { runtime, records }

  async function read(key: string): Promise<Found | undefined> {
    requireText('key', key, 512)
    const stored = await persist(runtime, () => records.get(decisionSpace, key))
    return stored && { version: stored.version, document: decodeDocument(key, stored.value) }
  }

  /** Reads the decision and calls `step` until it returns a result. */
  async function settled<T>(
    key: string,
    step: (found: Found | undefined) => Promise<T | undefined>,
  ): Promise<T> {
    for (let race = 0; race < racesMax; race += 1) {
      const answer = await step(await read(key))
      if (answer !== undefined) return answer
    }
    throw new OutcomeUnknownError(`"${key}" changed ${racesMax} times while it was read`)
  }

  return {
    async find<State, Outcome>(key: string) {
      const found = await read(key)
      return found && decisionOf<State, Outcome>(key, found.document)
    },

    async list<State, Outcome>({
      prefix,
      after = prefix,
      limit,
    }: Parameters<Decisions['list']>[0]) {
      const page = { after: after > prefix ? after : prefix, limit }
      const stored = await persist(runtime, () => records.list(decisionSpace, page))
      return stored
        .filter(({ key }) => key.startsWith(prefix))
        .map(({ key, value }) => decisionOf<State, Outcome>(key, decodeDocument(key, value)))
    },

    async request(key, request) {
      requireText('request id', request.id, 200)
      return settled(key, async (found) => {
        if (found === undefined) return 'absent'
        const { document, version } = found
        const { status, owner, requests } = document
        if (status === 'settled') return 'settled'
        if (requests.some((known) => known.id === request.id)) return 'stored'
        if (requests.length >= requestsMax) return 'full'
        const next = { ...document, requests: [...requests, request] }
        const due: WriteTerms = owner === undefined ? { dueInMs: 0, wakes: true } : {}
        const written = await writeDocument(site, key, next, version, due)
        // Requests do not change the stamp, so after an unknown outcome only the id shows whether ours was stored.
        const isThere = written?.document.requests.some((known) => known.id === request.id)
        return isThere ? 'stored' : undefined
      })
    },

    async decide<State, Outcome>(
      key: string,
      outcome: Outcome,
      { when = () => true, followUp = false }: Parameters<Decisions['decide']>[2] = {},
    ) {
      const mine = runtime.random.id('decision-stamp')
      const answer = await settled<Decided<Outcome> | 'refused'>(key, async (found) => {
        const before = found?.document
        if (before !== undefined && before.status !== 'open') {
          return { outcome: before.outcome as Outcome, won: before.stamp === mine }
        }
        if (!when(before && decisionOf<State, Outcome>(key, before))) return 'refused'
        const document: DecisionDocument = {
          format: 2,
          status: followUp ? 'resolved' : 'settled',
          epoch: before?.epoch ?? 0,
          stamp: mine,
          requests: followUp ? (before?.requests ?? []) : [],
          outcome,
          state: before?.state ?? null,
        }
        const terms: WriteTerms = followUp
          ? { dueInMs: 0, wakes: true }
          : { dueInMs: 'never', expiresInMs: retainMs }
        const version = found?.version ?? 'absent'
        const written = await writeDocument(site, key, document, version, terms)
        return written && { outcome, won: true }
      })
      return answer === 'refused' ? undefined : answer
    },
  }
}

export function decisionOf<State, Outcome>(
  key: string,
  document: DecisionDocument,
): Decision<State, Outcome> {
  const { format: _, stamp: __, owner, outcome, state, ...rest } = document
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
