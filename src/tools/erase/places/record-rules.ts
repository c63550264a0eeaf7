/**
 * What an erasure does with the records of each space. A space without a rule of its own is searched, and left as it is.
 */
import { entrySpacePrefix } from '../../../core/ports/data/entry-store.ts'
import { additionSpace } from '../../../core/ports/transfer/move-mark.ts'
import { decisionSpace } from '../../../core/primitives/decision/conditional-write.ts'
import { indexSpace } from '../../../core/primitives/decision/status-index/format.ts'
import { digest } from '../../../features/stores/sessions/session-record.ts'
import { keySpace } from '../../../features/transactions/idempotency/idempotent-keys.ts'
import {
  decodeKey,
  encodeKey,
  type StoredResponse,
} from '../../../features/transactions/idempotency/key-record.ts'
import type { Item } from '../erasure.ts'
import { immutable, inUse, keptId, type Obstacle, unfinished, unfinishedWork } from '../reasons.ts'
import { describeDecision, treatDecision, treatSagaInput } from './decisions.ts'
import { waitingMessage } from './messages.ts'
import type { Change, Match, RecordRule } from './record-rule.ts'

/** The work was done, so a repeat must neither run nor hear that it had no effect. Release 0.6 reads this, too. */
export const erasedResponse: StoredResponse = {
  kind: 'error',
  code: 'refused',
  message: 'this idempotency key was already used, and its response was erased',
  isInDoubt: true,
}

/** Each has 100,000 characters. */
const letterPartsMax = 100
const deletion: Change = { value: undefined }
const whole = (value: string): string => value
const none = (): string => ''

/** `session:logins` and `schedules/reports` have the name after the feature. */
const nameInSpace = (space: string): string => /[:/](.*)/s.exec(space)?.[1] ?? ''

function rule(
  feature: string,
  treat: Obstacle | RecordRule['treat'],
  payloadOf: RecordRule['payloadOf'] = whole,
): RecordRule {
  return {
    describe: (space, key) => ({ feature, name: nameInSpace(space), id: key }),
    payloadOf,
    treat: typeof treat === 'function' ? treat : () => treat,
  }
}

function sessionPayload(value: string): string {
  const { owner, aliases, data, previous } = JSON.parse(value)
  return JSON.stringify([owner, aliases, data, previous?.owner, previous?.data])
}

/** The epoch is what keeps the sessions from before a `deleteAll` logged out, so those must be gone. */
async function treatEpoch({ erasure, records, space, record }: Match): Promise<Change | Obstacle> {
  if (!erasure.isConfirmed) return deletion
  const name = nameInSpace(space)
  const needed = inUse('it logs out sessions that may still be stored; erase again')
  if (erasure.mayHaveMissed({ feature: 'session', name }, `records "session:${name}"`))
    return needed
  // The owner may have logged in since the sessions were searched.
  const prefix = `${digest(record.key)}/`
  const entries = await records.list(`session-owner:${name}`, { after: prefix, limit: 1_000 })
  for (const { key } of entries.filter((entry) => entry.key.startsWith(prefix))) {
    const session = await records.get(`session:${name}`, key.slice(prefix.length))
    if (session && erasure.matcher.finds(sessionPayload(session.value))) return needed
  }
  return deletion
}

/** A key is `LENGTH:NAME/ID`. */
export function describeKey(key: string): Item & { readonly id: string } {
  const start = key.indexOf(':') + 1
  const end = start + Number.parseInt(key, 10)
  return { feature: 'idempotency', name: key.slice(start, end), id: key.slice(end + 1) }
}

function treatKey({ record }: Match): Change | Obstacle {
  const { request, exact, attempts, answer } = decodeKey(record.key, record.value)
  if (answer === undefined)
    return unfinished('its request has no response yet; repeat the request, or let the key expire')
  return { value: encodeKey({ request, exact, attempts, answer: erasedResponse }) }
}

/** A part of a large dead letter of a topic. The key is `GROUP/ID/POSITION/PART`, and the group names the letter's queue. */
async function treatLetterPart({
  erasure,
  records,
  space,
  record,
}: Match): Promise<Change | Obstacle> {
  const [, group = '', id = ''] = /^([^/]*)\/(.*)\/[^/]*\/\d+$/s.exec(record.key) ?? []
  const queue = `${group}.dead`
  const { admin } = await erasure.node.port('queues')
  const letters = await admin?.find(queue, id)
  if (!letters?.every(({ state }) => state === 'dead')) return waitingMessage
  const prefix = record.key.replace(/\d+$/, '')
  return {
    async run() {
      if (letters.length > 0) await admin?.discard(queue, [id])
      const parts = await records.list(space, { after: prefix, limit: letterPartsMax })
      for (const { key, version } of parts.filter((part) => part.key.startsWith(prefix)))
        await records.put({ space, key, expected: version, expiresInMs: 0 })
    },
  }
}

const schedule = rule('schedule', inUse('delete the schedule or change its input, and erase again'))
const transactional = rule(
  'transactional store',
  inUse('delete the key in a transaction, and erase again'),
)
const rememberedId = rule('queue', keptId)

/** By space, or by its start up to the colon or slash. */
const rules = new Map<string, RecordRule>([
  // An entry starts with two numbers of its format.
  [
    entrySpacePrefix,
    rule(
      'store',
      () => deletion,
      (value) => value.replace(/^\[\d+,\d,/, '['),
    ),
  ],
  ['session:', rule('session', () => deletion, sessionPayload)],
  ['session-epoch:', rule('session', treatEpoch, none)],
  ['broadcast:', rule('broadcast', inUse('it expires within minutes'))],
  [decisionSpace, { describe: describeDecision, payloadOf: whole, treat: treatDecision }],
  ['saga-input', { describe: describeDecision, payloadOf: whole, treat: treatSagaInput }],
  ['commit-result', rule('transaction', unfinishedWork)],
  [
    indexSpace,
    rule('list of transactions', keptId, (value) => JSON.stringify(JSON.parse(value).ids)),
  ],
  [keySpace, { describe: (_, key) => describeKey(key), payloadOf: whole, treat: treatKey }],
  ['topic-letters', rule('topic', treatLetterPart)],
  ['queue-ids', rememberedId],
  ['queue-cancelled', rememberedId],
  ['topic-letter-ids', rememberedId],
  ['transaction-tags', rule('list of transactions', keptId, none)],
  ['job-aliases', rule('job', keptId)],
  [
    'cache/',
    rule('cache', unfinished('the value is not saved yet; let the cache save it, and erase again')),
  ],
  ['schedule', schedule],
  ['schedules/', schedule],
  [
    'counter',
    rule('counter', inUse('a counter is never deleted; keep personal data out of its key'), none),
  ],
  ['configuration', rule('configuration', inUse('set another value, and erase again'))],
  ['store/', transactional],
  ['store-log', transactional],
  ['console-actions', rule('action log', immutable('its entries expire by themselves'))],
  ['console-actions/', rule('action log', immutable('its entries expire by themselves'))],
])

const otherRecords: RecordRule = {
  ...rule('record', inUse('it is the state of a running feature; change or remove it there')),
  describe: (space) => ({ feature: 'record', name: space }),
}

/** They hold only digests and numbers. */
const withoutUserData = [additionSpace, 'session-owner:']

export function ruleOf(space: string): RecordRule | undefined {
  const family = /^[^:/]*[:/]?/.exec(space)?.[0] ?? space
  return withoutUserData.includes(family) ? undefined : (rules.get(family) ?? otherRecords)
}

/** Epochs come after their sessions, and results after their transactions. */
export function sortSpaces(spaces: readonly string[]): readonly string[] {
  const isLate = (space: string): boolean => /^(session-epoch:|commit-result$)/.test(space)
  return [...spaces.filter((space) => !isLate(space)), ...spaces.filter(isLate)]
}
