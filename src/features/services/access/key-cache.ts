/**
 * Caches an issuer's keys. It follows their rotation, limits downloads, and serves stale keys during an outage. Concurrent
 * calls share one download. It has no timer, because each call passes the current time.
 */
import type { JWTVerifyGetKey } from 'jose'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { codeOf, keyFinder } from './verify-jwt.ts'

export interface KeyCacheOptions {
  readonly issuer: string
  readonly cacheMs: number
  readonly cooldownMs: number
  readonly staleMs: number
  download(): Promise<unknown>
}

/** @returns the key function for one call. */
export type KeyCache = (nowMs: number, node: HoldfastNode | undefined) => JWTVerifyGetKey

/** Between downloads while there are no usable keys, and so every call fails. */
const retryMs = 1_000

export function keyCache(options: KeyCacheOptions): KeyCache {
  const { issuer, cacheMs, cooldownMs, staleMs } = options
  const outages = new WeakMap<HoldfastNode, Outage>()
  let cached: { readonly find: JWTVerifyGetKey; readonly atMs: number } | undefined
  /** Set if the last download failed. */
  let failure: { readonly error: unknown; readonly atMs: number } | undefined
  let running: Promise<void> | undefined
  let missedMs = Number.NEGATIVE_INFINITY

  function getOutage(node: HoldfastNode): Outage {
    const task = `the download of the keys of the issuer "${issuer}"`
    const tracker = outages.get(node) ?? trackOutage(node, { task, signal: node.signal })
    outages.set(node, tracker)
    return tracker
  }

  async function download(nowMs: number, node: HoldfastNode | undefined): Promise<void> {
    try {
      cached = { find: await keyFinder(await options.download()), atMs: nowMs }
      failure = undefined
      if (node) getOutage(node).recovered()
    } catch (error) {
      failure = { error, atMs: nowMs }
      if (node) getOutage(node).failed(error)
    }
  }

  return (nowMs, node) => async (header, token) => {
    // A clock that was set back must not make keys last longer.
    const since = (atMs = Number.NEGATIVE_INFINITY): number => Math.abs(nowMs - atMs)
    const isUsable = (): boolean => since(cached?.atMs) < cacheMs + staleMs
    const before = cached

    function refresh(): Promise<void> {
      running ??= download(nowMs, node).finally(() => {
        running = undefined
      })
      return running
    }

    if (!isUsable()) {
      if (running || since(failure?.atMs) >= Math.min(retryMs, cooldownMs)) await refresh()
      if (failure) throw failure.error
    } else if (since(cached?.atMs) >= cacheMs) {
      // Once the issuer is known to be down, calls no longer wait for it.
      if (failure === undefined) await refresh()
      else if (since(failure.atMs) >= cooldownMs) void refresh()
    }
    const find = () => (cached as NonNullable<typeof cached>).find(header, token)
    try {
      return await find()
    } catch (error) {
      if (codeOf(error) !== 'ERR_JWKS_NO_MATCHING_KEY') throw error
    }
    if (running) await running
    else if (cached === before && Math.min(since(missedMs), since(failure?.atMs)) >= cooldownMs) {
      missedMs = nowMs
      await refresh()
    }
    // The key may be a new one, so the token is not known to be bad.
    if (failure) throw failure.error
    return find()
  }
}
