/**
 * Tells other processes that the load which they wait for has stored nothing. They then load at once, and each gets its own
 * value or error. A notice is a random id under a key of its own.
 */
import type { CacheContext } from '../context.ts'
import { toNoticeKey } from '../entries/keys.ts'
import { retainMaxMs } from '../options.ts'
import type { SharedTier } from '../shared-tier.ts'

/** Nothing here rejects. The shared tier reports its failures, and without a notice the waiters take turns. */
export interface FailureNotices {
  post(storedKey: string): Promise<void>
  /** @returns a function that says whether a notice was posted since its first call. */
  watch(storedKey: string): () => Promise<boolean>
}

/** Outlasts the poll interval of a waiter, even on an engine that counts in seconds. */
const noticeMs = 2_000

export function createFailureNotices({ node }: CacheContext, shared: SharedTier): FailureNotices {
  const { runtime } = node

  /** A `put` would enter the change log, and a burst of failures would then empty the near tiers. */
  async function post(key: string): Promise<void> {
    const { right } = await shared.read(key, { ttlMs: noticeMs, staleMs: retainMaxMs })
    if (!right) return
    await shared.execute((store) => store.fill(right, runtime.random.id('cache-notice'), noticeMs))
  }

  return {
    post: (storedKey) => post(toNoticeKey(runtime, storedKey)).catch(() => {}),
    watch(storedKey) {
      const key = toNoticeKey(runtime, storedKey)
      let first: { readonly value?: string | undefined } | undefined
      return async () => {
        const notice = await shared.read(key).catch(() => undefined)
        first ??= notice
        return notice?.value !== undefined && notice.value !== first?.value
      }
    },
  }
}
