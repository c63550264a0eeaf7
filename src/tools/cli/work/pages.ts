/**
 * The console's lists and actions answer one page at a time. A command follows their cursors to the end.
 */
import { addResults, describeReason, noResult, sharesIds } from '../../console/work/results.ts'
import type { ActRequest, StoredWork } from '../../console/work/stored-work.ts'
import type { WorkActResult, WorkEntry, WorkFilter, WorkRef } from '../../console/work/types.ts'
import { printErrorLine } from '../command-line/output.ts'
import { operatorName } from '../store/open-node.ts'

/** Yields each entry once, although one may change its status meanwhile. @param pageSize 1 to 1_000. */
export async function* listEntries(
  work: StoredWork,
  { kind, name }: WorkRef,
  filters: readonly WorkFilter[],
  pageSize: number,
): AsyncGenerator<WorkEntry> {
  const seen = new Set<string>()
  // What an index lacks takes a scan, which a command that reaches its limit first is spared.
  for (const isExhaustive of [false, true]) {
    let isPartial = false
    for (const filter of filters) {
      let after: string | undefined
      do {
        const page = await work.list(kind, name, {
          ...filter,
          isExhaustive,
          after,
          limit: pageSize,
        })
        if (!isExhaustive) warnUnsearched(page.progress?.unsearched)
        isPartial ||= page.isPartial === true
        for (const entry of page.entries) {
          const key = sharesIds(kind) ? `${entry.revision} ${entry.id}` : entry.id
          if (!seen.has(key)) yield entry
          seen.add(key)
        }
        after = page.next
      } while (after !== undefined)
    }
    if (!isPartial) return
  }
  printErrorLine(
    `holdfast: not all unfinished work of ${name} was checked, so more may need attention`,
  )
}

/** Prints to standard error why entries were skipped, and why requests wait. */
export async function applyToEnd(work: StoredWork, request: ActRequest): Promise<WorkActResult> {
  const filter = request.filter && { ...request.filter, isExhaustive: true }
  let total = noResult
  let after: string | undefined
  do {
    const result = await work.act({ ...request, filter, after }, operatorName()).catch((error) => {
      if (total.applied > 0)
        printErrorLine(`holdfast: ${request.action}: ${total.applied} applied before this failure`)
      throw error
    })
    total = addResults(total, result)
    after = result.next
  } while (after !== undefined && total.failure === undefined)
  warnUnsearched(total.unsearched)
  for (const reason of total.reasons ?? []) printErrorLine(`holdfast: ${describeReason(reason)}`)
  return total
}

function warnUnsearched(count = 0): void {
  if (count > 0)
    printErrorLine(`holdfast: inputs that could not be searched, and are left out: ${count}`)
}
