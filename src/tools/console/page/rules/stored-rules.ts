/**
 * The dynamic rules for all pages. They come from the store, which also knows the processes that the console cannot reach.
 */
import { type Signal, signal } from '@preact/signals'
import { useEffect } from 'preact/hooks'
import type { RuleTarget } from '../../../../features/rules/types.ts'
import type { QueryState } from '../data/commands.ts'
import { poll, request, revision } from '../work/requests.ts'

export const storedRules: Signal<QueryState<readonly RuleTarget[]>> = signal({})

const pagesWithRules = ['rules', 'services', 'overview']

export function usePolledRules(readsStore: boolean, page: string): void {
  const everyMs = pagesWithRules.includes(page) ? 2_000 : 15_000
  useEffect(() => {
    if (!readsStore) return
    let isCurrent = true
    async function read(): Promise<void> {
      const next = await request<readonly RuleTarget[]>('rules').then(
        (output) => ({ output }),
        ({ message }) => ({ ...storedRules.peek(), error: message }),
      )
      if (isCurrent) storedRules.value = next
    }
    const stop = poll(read, everyMs)
    return () => {
      isCurrent = false
      stop()
    }
  }, [readsStore, everyMs, revision.value])
}
