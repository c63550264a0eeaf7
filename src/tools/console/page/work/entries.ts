/**
 * One page of a list, kept fresh. The server bounds each request, so a page of large entries takes several.
 */
import { useEffect, useState } from 'preact/hooks'
import type { WorkEntry, WorkPage } from '../../work/types.ts'
import { useAddressText } from '../frame/address-state.ts'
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
  everyMs = 3_000,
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
      let entries: readonly WorkEntry[] = []
      let next = after
      for (requests = 1; ; requests += 1) {
        const limit = pageSize - entries.length
        const page = await request<WorkPage>('list', { ...list, after: next, limit })
        if (!isCurrent) return
        entries = [...entries, ...page.entries]
        next = page.next
        const isSearching =
          next !== undefined && entries.length < pageSize && requests < requestsMax
        if (!isSearching || requests > 2)
          setShown({ key, entries, next, isSearching, isPartial: page.isPartial })
        if (!isSearching) return
      }
    }

    function onError({ message }: Error): void {
      requests = 0
      if (!isCurrent) return
      setShown((last) => ({ ...(last.key === key && last), key, error: message }))
    }

    const stop = poll(() => read().catch(onError), everyMs)
    return () => {
      isCurrent = false
      stop()
    }
  }, [key, isFrozen, revision.value])
  return shown.key === key ? shown : { isSearching: true }
}

/**
 * The cursors of the pages before this one. They are kept in the address, so that Back from an entry returns to its page.
 * @param list identifies the list. The cursors of another, such as before a change of the filter, are ignored.
 */
export function useCursors(
  list: string,
): readonly [readonly string[], (to: readonly string[]) => void] {
  const [text, change] = useAddressText('page')
  const saved = new URLSearchParams(text)
  const cursors = saved.get('of') === list ? saved.getAll('after') : []
  function turn(to: readonly string[]): void {
    const pairs = [['of', list], ...to.map((cursor) => ['after', cursor])]
    change(to.length === 0 ? '' : String(new URLSearchParams(pairs)))
  }
  return [cursors, turn]
}
