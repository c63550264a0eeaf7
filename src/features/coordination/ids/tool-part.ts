/**
 * Helpers for features with the role `tool`, which run no background work. They check their engine at startup, and reject
 * calls after they stop.
 */

import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'

/**
 * @param title for messages, such as `sequence "customer"`.
 * @param createMethods receives a check that each method must call first.
 * @param calls the requests that a stop waits for.
 */
export function createToolPart<Methods extends object>(
  title: string,
  createMethods: (requireOpen: () => void, closed: AbortSignal) => Methods,
  start: () => Promise<unknown> = async () => {},
  calls?: Pick<RunningCalls, 'drain'>,
): Methods & Part {
  const { running, stopping, signal } = createLifecycle(
    `the ${title}`,
    calls && { drain: calls.drain },
  )
  return {
    ...createMethods(() => stopping.throwIfAborted(), signal),
    ...running,
    start: () => start().then(() => {}),
  }
}

/**
 * Opens the record store for numbers that must never repeat. An engine that can lose an acknowledged write would silently
 * issue them again.
 * @throws {CapabilityMissingError}
 */
export async function requireDurableRecords(
  node: HoldfastNode,
  title: string,
): Promise<RecordStore> {
  const records = await node.port('records')
  const { forgets, notes } = records.capabilities
  if (forgets === 'never') return records
  throw new CapabilityMissingError(
    `the ${title} needs records that are never forgotten, or a number could be issued twice; this engine can lose writes (forgets: ${forgets}). Name another engine under \`records\`. ${notes}`,
  )
}

/** Prefixes a key with a name. The length distinguishes "a/b" and "c" from "a" and "b/c". */
export const scopedKey = (name: string, key: string): string => `${name.length}:${name}/${key}`
