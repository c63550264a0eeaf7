/**
 * Stores the jobs of `beginAll` in pages, so that the heap holds little more than the caller's list and the result.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import type { NewJob } from '../../../core/ports/jobs/job-store.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import type { JobClient } from './internal-types.ts'
import type { Begun } from './types.ts'

/** Every page but the first waits as JSON in a buffer, which is smaller and outside the heap. */
type Page = readonly NewJob[] | Uint8Array

type Result = PromiseSettledResult<Begun>

export interface JobList {
  readonly pages: readonly Page[]
  /** The ids and debounce keys by which other calls are ordered. */
  readonly keys: readonly string[]
  /** Returns a promise only if the schema does. */
  readonly validate: ((job: NewJob) => unknown) | undefined
}

/** A page fills several requests, so that the connection is seldom idle between two pages. */
const pageMax = { count: 5_000, length: 8_000_000 } as const
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Encodes all items within the call, so that later changes to them do not count. */
export function toPages<Item>(items: readonly Item[], encode: (item: Item) => NewJob): Page[] {
  const pages: Page[] = []
  let jobs: NewJob[] = []
  let length = 0
  function endPage(): void {
    pages.push(pages.length === 0 ? jobs : encoder.encode(JSON.stringify(jobs)))
    jobs = []
    length = 0
  }
  for (const item of items) {
    if (jobs.length === pageMax.count || length >= pageMax.length) endPage()
    const job = encode(item)
    jobs.push(job)
    length += job.input.length
  }
  endPage()
  return pages
}

const jobsOf = (page: Page): readonly NewJob[] =>
  page instanceof Uint8Array ? JSON.parse(decoder.decode(page)) : page

export async function addAll(client: JobClient, list: JobList): Promise<readonly Begun[]> {
  const validating = validatePages(list, 0)
  const isLate = catchRejection(validating, () => {}) // it is thrown below
  // The call takes its place among the other calls with these keys now, and waits for its turn below.
  const writes =
    list.pages.length > 1
      ? [client.writes.beginMany(list.keys, 'add')]
      : [undefined, ...new Set(list.keys)].map((key) =>
          client.writes.begin(key, isLate ? undefined : 'add'),
        )
  try {
    for (const { ready } of writes) if (ready !== undefined) await ready
    if (validating !== undefined) await validating
    return await storePages(client, list.pages)
  } finally {
    for (const { end } of writes) end()
  }
}

function validatePages(list: JobList, from: number): Promise<void> | undefined {
  const { pages, validate } = list
  if (validate === undefined) return undefined
  for (let index = from; index < pages.length; index += 1) {
    const pending: unknown[] = []
    for (const job of jobsOf(pages[index] as Page)) {
      const validation = validate(job)
      // It is not left unhandled if a later job throws.
      const isPending = catchRejection(validation, () => {})
      if (isPending) pending.push(validation)
    }
    if (pending.length > 0) return Promise.all(pending).then(() => validatePages(list, index + 1))
  }
  return undefined
}

async function storePages(client: JobClient, pages: readonly Page[]): Promise<readonly Begun[]> {
  const begun: Begun[] = []
  const failed = { indexes: [] as number[], ids: [] as string[] }
  let firstError: unknown
  let isInDoubt = false
  let isStoreDown = false
  for (const page of pages) {
    const jobs = jobsOf(page)
    // Each further page would only wait for its own timeout.
    const results: Result[] = isStoreDown ? [] : await Promise.allSettled(jobs.map(client.add))
    isStoreDown = results.every(isStoreFailure)
    for (const [index, { id }] of jobs.entries()) {
      const result = results[index]
      if (result?.status === 'fulfilled') {
        begun.push(result.value)
        continue
      }
      failed.indexes.push(begun.length + failed.indexes.length)
      failed.ids.push(id)
      firstError ??= result?.reason
      isInDoubt ||= result !== undefined && outcomeOf(result.reason) === 'unknown'
    }
  }
  const count = failed.ids.length
  if (count === 0) return begun
  if (begun.length === 0 && !isInDoubt) throw firstError
  throw new OutcomeUnknownError(
    `${count} of ${begun.length + count} of ${client.subject} may not be stored, and details.indexes lists them: ${errorMessage(firstError)}`,
    { cause: firstError, details: failed },
  )
}

const isStoreFailure = (result: Result): boolean =>
  result.status === 'rejected' && outcomeOf(result.reason) !== 'invalid'
