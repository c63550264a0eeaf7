/**
 * Jobs in the outbox. Their input is encrypted as in the job store, inside a message that is encrypted again. The relay stores
 * the input as it is, so both need the new secret.
 */

import type { StoredValue } from '../../../core/ports/data/stored-values.ts'
import type { NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { Keyring } from '../../../core/primitives/encryption/keyring.ts'
import { inputPlace } from '../../../drivers/shared/stored-values/job-places.ts'
import { tryDecrypt } from './try-decrypt.ts'

/** As `src/features/jobs/core/outbox/destination.ts` stores them. */
const outboxName = 'holdfast-jobs'
interface Message {
  readonly payload: { readonly name: string; readonly job: NewJob }
}

/** Returns the stored value and, if it is a job in the outbox, also the job's input inside it. */
export function withJobInput(keys: Keyring, value: StoredValue): readonly StoredValue[] {
  const { place, stored = '' } = value
  if (place[0] !== 'outbox' || place[1] !== outboxName) return [value]
  const message = parseMessage(tryDecrypt(keys, stored, place))
  if (message === undefined) return [value]
  const { name, job } = message.payload
  const input = { place: inputPlace(name, job.id, job.meta), stored: job.input }
  let written: Promise<unknown> | undefined

  /** One write rotates both, because the second of two would find the row changed. */
  async function rewriteBoth(): Promise<unknown> {
    const plain = tryDecrypt(keys, input.stored, input.place)
    const rotated = plain === undefined ? input.stored : keys.encrypt(plain, input.place)
    const payload = { ...message?.payload, job: { ...job, input: rotated } }
    return value.replace?.(keys.encrypt(JSON.stringify({ ...message, payload }), place))
  }

  const replace = (): Promise<unknown> => (written ??= rewriteBoth())
  return [value, input].map((entry) => ({ ...entry, replace }))
}

/** @returns `undefined` for a row that Holdfast has not written. The relay parks it. */
function parseMessage(text: string | undefined): Message | undefined {
  try {
    const message: Message = JSON.parse(text ?? '')
    return typeof message.payload.job.input === 'string' ? message : undefined
  } catch {
    return undefined
  }
}
