/**
 * Checks the arguments of `deadLetters()` and `discard()`, for each feature that has dead letters.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requirePage,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Page } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'

const pageNames = optionNames<Page>(
  { after: true, limit: true, signal: true },
  { cursor: 'after', count: 'limit' },
)

/** @throws {InvalidArgumentError} */
export function checkPage(context: MisuseContext, page: Page | undefined): void {
  requirePage(page)
  checkOptionNames(context, 'deadLetters()', page, pageNames)
}

/**
 * Checks the page and applies its signal. An abort between two items ends the listing.
 * @throws {CancelledError} it aborted during a read, so more may exist.
 */
export async function* listDeadLetters<Item>(
  node: HoldfastNode,
  page: Page | undefined,
  list: () => AsyncIterator<Item>,
): AsyncGenerator<Item> {
  checkPage(node, page)
  const limit = { subject: 'deadLetters()', signal: page?.signal, outcome: 'not-applied' } as const
  const items = list()
  while (!page?.signal?.aborted) {
    const next = await limitCall(node.runtime, limit, () => items.next())
    if (next.done) return
    yield next.value
  }
}

/** @throws {InvalidArgumentError} */
export function checkDiscard(ids: readonly string[]): void {
  if (!Array.isArray(ids))
    throw new InvalidArgumentError(`discard got ${shownValue(ids)}; expected a list of ids`)
  requireInteger('number of ids to discard', ids.length, 0, 1_000)
  for (const id of ids) requireText('id of a dead letter', id, 200)
}
