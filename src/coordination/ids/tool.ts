/**
 * The part of a feature that is only called and holds nothing: it checks its engine at start, and refuses after its end.
 */

import { CapabilityMissingError } from '../../errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'

/** @param title for messages: `sequence "customer"`. @param make gets a check for the head of each method. */
export function tool<Methods extends object>(
  title: string,
  make: (requireOpen: () => void) => Methods,
  start: () => Promise<unknown> = async () => {},
): Methods & Part {
  const { running, signal } = createLifecycle(`the ${title}`)
  return {
    ...make(() => signal.throwIfAborted()),
    ...running,
    start: () => start().then(() => {}),
  }
}

/**
 * Records for numbers that must never come twice. An engine that can forget a write which returned would give them out
 * again, without anybody noticing.
 * @throws {CapabilityMissingError}
 */
export async function lastingRecords(node: HoldfastNode, title: string): Promise<RecordStore> {
  const records = await node.port('records')
  const { forgets, notes } = records.capabilities
  if (forgets === 'never') return records
  throw new CapabilityMissingError(
    `the ${title} needs records that are never forgotten, or a number could be issued twice; this engine can lose writes (forgets: ${forgets}). Name another engine under \`records\`. ${notes}`,
  )
}

/** The key of a record below a name. Its length keeps "a/b" and "c" from "a" and "b/c". */
export const keyBelow = (name: string, key: string): string => `${name.length}:${name}/${key}`
