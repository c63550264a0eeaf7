/**
 * Checks the paging options of `deadLetters()`, for each feature that has dead letters.
 */
import { requirePage } from '../../ports/arguments.ts'
import type { Page } from '../../ports/node.ts'
import type { MisuseContext } from '../../ports/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'

const pageNames = optionNames<Page>(
  { after: true, limit: true, signal: true },
  { cursor: 'after', count: 'limit' },
)

/** @throws {InvalidArgumentError} */
export function checkPage(context: MisuseContext, page: Page | undefined): void {
  requirePage(page)
  checkOptionNames(context, 'deadLetters()', page, pageNames)
}
