/**
 * Parked transactional messages. Each `send` stores its own half message, so several can share an id.
 */

import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { decisionSpace } from '../../../../core/primitives/decision/conditional-write.ts'
import { decisions } from '../../../../core/primitives/decision/decision.ts'
import { redriveRequest } from '../../../../core/primitives/decision/parked-decisions.ts'
import type { Listable, Listing } from '../../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import {
  type HalfState,
  isParked,
  keyRoots,
  watchedHalfMessages,
} from '../../../../features/messaging/transactional-message/check-back.ts'
import { type DecisionSource, withAttention } from '../decisions/attention.ts'
import { parseKey } from '../decisions/entries.ts'
import { createDecisionLists } from '../decisions/lists.ts'
import { tryParseDecision } from '../decisions/scan.ts'
import { emptySource } from '../empty-source.ts'
import {
  applied,
  changed,
  gone,
  isVerdict,
  notAllowed,
  pickShown,
  requested,
  skipped,
  type Verdict,
} from '../results.ts'
import { digestText } from '../search/search.ts'
import { findStore } from '../stores.ts'
import type {
  Selected,
  WorkAction,
  WorkDetail,
  WorkEntry,
  WorkSource,
  WorkStatus,
} from '../types.ts'

type StoredMessage = Decision<HalfState, unknown>

const statuses: readonly WorkStatus[] = [
  { status: 'rejected', tone: 'bad', actions: ['retry', 'discard'] },
  { status: 'undecided', tone: 'bad', actions: ['retry'] },
]

function listingOf({ state, outcome }: Listable<HalfState | null, unknown>): Listing {
  if (state === null || !isParked(state, outcome)) return { status: 'unlisted', atMs: 0 }
  return { status: state.isCommitted ? 'rejected' : 'undecided', atMs: state.atMs }
}

function toEntry(stored: StoredMessage): WorkEntry {
  const { id, reason: error } = stored.state
  const { status, atMs } = listingOf(stored)
  const revision = `${status}@${digestText(stored.key)}`
  const flags = stored.requests.length > 0 ? ['retry-requested'] : []
  const { name } = parseKey(stored.key)
  return { kind: 'half-message', name, id, status, revision, flags, atMs, error }
}

function allowedActions(stored: StoredMessage): readonly WorkAction[] {
  if (stored.owner !== undefined || stored.requests.length > 0) return []
  return statuses.find(({ status }) => status === listingOf(stored).status)?.actions ?? []
}

function toDetail(stored: StoredMessage): WorkDetail {
  const { atMs, reason } = stored.state
  const notes = [`Parked: ${reason}`]
  if (stored.requests.length > 0)
    notes.push('A retry is requested. A process that defines this message will act on it.')
  const facts = [{ label: 'Stored', atMs }]
  return { ...toEntry(stored), actions: allowedActions(stored), facts, values: [], notes }
}

export async function openHalfMessageSource(node: HoldfastNode): Promise<WorkSource> {
  const records = await findStore(node, 'records')
  if (records === undefined) return emptySource(statuses)
  return withAttention(createSource(node, records), {
    node,
    records,
    families: watchedHalfMessages,
    toEntry,
  })
}

function createSource(node: HoldfastNode, records: RecordStore): DecisionSource {
  const store = decisions(node.runtime, records)
  const families = keyRoots.map((prefix) => ({ prefix, listingOf }))
  const lists = createDecisionLists(node, records, families)

  async function findParked(name: string, id: string): Promise<StoredMessage[]> {
    if (name.includes('/') || name.length > 100 || id.length > 200) return []
    const pages = keyRoots.map((root) =>
      store.list<HalfState, unknown>({ prefix: `${root}${name}/${id}/`, limit: 1_000 }),
    )
    const all = (await Promise.all(pages)).flat()
    return all.filter(({ state, outcome }) => state?.id === id && isParked(state, outcome))
  }

  async function apply(name: string, selected: Selected, action: WorkAction): Promise<Verdict> {
    const parked = await findParked(name, selected.id)
    const picked = pickShown(
      selected,
      parked.map((stored) => ({ ...toEntry(stored), stored })),
    )
    if (isVerdict(picked)) return picked
    const { key, epoch } = picked.stored
    const record = await records.get(decisionSpace, key)
    const message = record && tryParseDecision(record)
    if (record === undefined || message === undefined) return gone
    if (message.epoch !== epoch) return changed()
    if (message.owner !== undefined || message.requests.length > 0)
      return skipped('a retry was requested before')
    if (!allowedActions(message).includes(action)) return notAllowed(picked.status)
    if (action === 'discard') {
      const deletion = { space: decisionSpace, key, expected: record.version, expiresInMs: 0 }
      return (await records.put(deletion)) === undefined ? changed() : applied
    }
    if ((await store.request(key, { id: redriveRequest, body: null }, epoch)) !== 'stored')
      return changed()
    return requested('a process that defines it has yet to carry it out')
  }

  return {
    statuses,
    subject: 'a transactional message',
    actions: ['retry', 'discard'],
    apply,
    names: () => lists.names(statuses),
    async list(name, query) {
      const { found, ...page } = await lists.list(name, query)
      return { ...page, entries: found.map(toEntry) }
    },
    async find(id) {
      const lookups = (await lists.names([])).map(({ name }) => findParked(name, id))
      return (await Promise.all(lookups)).flat().map(toEntry)
    },
    async show(name, id, revision) {
      const details = (await findParked(name, id)).map(toDetail)
      return details.find((detail) => detail.revision === revision) ?? details[0]
    },
  }
}
