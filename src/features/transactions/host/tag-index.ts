/**
 * Finds transactions by the value of a tag. Each tag has a record `DIGEST/KEY`, which is written before its transaction
 * begins. The index is only a hint: readers check the tags of the transaction itself.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import {
  type DecisionContext,
  withStoreRetries,
} from '../../../core/primitives/decision/conditional-write.ts'
import { retainMsDefault } from '../../../core/primitives/decision/decision.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'

const space = 'transaction-tags'
const dayMs = 86_400_000
/** Outlasts every transaction that ends within a week. */
const shortMs = 2 * retainMsDefault
/** As long as the status index lists a parked transaction. */
const longMs = 400 * dayMs

/** A digest, because a value may be personal data, and keys are not encrypted. */
const prefixOf = ({ runtime }: DecisionContext, value: string): string =>
  `${runtime.cryptography.hmac(new Uint8Array(32), value).slice(0, 32)}/`

/** Call it before the transaction is stored. @param key of its decision. */
export async function indexTags(
  context: DecisionContext,
  key: string,
  tags: JobTags,
): Promise<void> {
  await writeEntries(context, key, tags, shortMs).catch((cause: unknown) => {
    if (outcomeOf(cause) !== 'unknown') throw cause
    const message = `"${key}" was not begun, because its tags were not stored: ${errorMessage(cause)}`
    throw new UnavailableError(message, { cause })
  })
}

interface TaggedState {
  readonly tags?: JobTags | undefined
  readonly startedAtMs: number
  readonly parked?: unknown
}

/** Keeps a slow or parked transaction in the index. Its owner calls it when it leaves. It never rejects. */
export async function keepIndexed(
  context: DecisionContext & { readonly observer: Observer },
  key: string,
  { tags = {}, startedAtMs, parked }: TaggedState,
): Promise<void> {
  if (parked === undefined && context.runtime.clock.wallMs() - startedAtMs < dayMs) return
  await writeEntries(context, key, tags, longMs).catch((error: unknown) =>
    trackOutage(context, { task: 'the index of the tags of transactions' }).failed(error),
  )
}

async function writeEntries(
  context: DecisionContext,
  decisionKey: string,
  tags: JobTags,
  expiresInMs: number,
): Promise<void> {
  const { runtime, records } = context
  const expiresAtMs = Math.floor(runtime.clock.wallMs()) + expiresInMs
  async function write(key: string): Promise<void> {
    const entry = { space, key, value: String(expiresAtMs), expiresInMs }
    while ((await records.put({ ...entry, expected: 'absent' })) === undefined) {
      const existing = await records.get(space, key)
      if (existing === undefined) continue
      if (Number(existing.value) > expiresAtMs - dayMs) return
      if (await records.put({ ...entry, expected: existing.version })) return
    }
  }
  const keys = new Set(Object.values(tags).map((value) => prefixOf(context, value) + decisionKey))
  await Promise.all([...keys].map((key) => withStoreRetries(runtime, () => write(key))))
}

/** The keys of up to `limit` transactions that were begun with this value in a tag. */
export async function listTaggedKeys(
  context: DecisionContext,
  value: string,
  limit: number,
): Promise<string[]> {
  const prefix = prefixOf(context, value)
  const page = await context.records.list(space, { after: prefix, limit })
  return page.filter(({ key }) => key.startsWith(prefix)).map(({ key }) => key.slice(prefix.length))
}
