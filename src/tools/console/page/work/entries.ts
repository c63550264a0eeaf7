/**
 * One page of a list, kept fresh. The server bounds each request, so a page of large entries takes several.
 */
import { useEffect, useState } from 'preact/hooks'
import type { WorkEntry, WorkPage } from '../../work/types.ts'
import { type Parameters, poll, request, revision, toQueryString } from './requests.ts'

export interface Entries extends Partial<WorkPage> {
  readonly error?: string
  readonly isSearching?: boolean
}

const pageSize = 50
/** After this many requests, the operator decides whether to continue. */
const requestsMax = 40

/** @param isFrozen rows must not move, because some are selected. */
export function useEntries(
  list: Parameters,
  after: string | undefined,
  isFrozen: boolean,
): Entries {
  const key = toQueryString({ ...list, after })
  const [shown, setShown] = useState<Entries & { readonly key?: string }>({})
  useEffect(() => {
    if (isFrozen) return
    let isCurrent = true
    let requests = 0

    async function read(): Promise<void> {
      // A long search is not repeated.
      if (requests > 2) return
      let [entries, next]: [readonly WorkEntry[], string | undefined] = [[], after]
      for (requests = 1; ; requests += 1) {
        const limit = pageSize - entries.length
        const page = await request<WorkPage>('list', { ...list, after: next, limit })
        if (!isCurrent) return
        ;[entries, next] = [[...entries, ...page.entries], page.next]
        const isSearching =
          next !== undefined && entries.length < pageSize && requests < requestsMax
        if (!isSearching || requests > 2) setShown({ key, entries, next, isSearching })
        if (!isSearching) return
      }
    }

    function onError({ message }: Error): void {
      requests = 0
      if (!isCurrent) return
      setShown((last) => ({ ...(last.key === key && last), key, error: message }))
    }

    const stop = poll(() => read().catch(onError), 3_000)
    return () => {
      isCurrent = false
      stop()
    }
  }, [key, isFrozen, revision.value])
  return shown.key === key ? shown : { isSearching: true }
}
