/**
 * What the writer held when it exited. Leases, sessions and rate limits end by themselves, and tokens follow the clock, so a
 * reader that only waits for them would also pass on an empty store.
 */
import assert from 'node:assert/strict'
import { cpSync, mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { holdfast } from 'holdfast'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { openEngine } from './engines.mjs'

/**
 * Opens a copy of the writer's files under a clock that stands still, so that nothing in it expires.
 * @returns a function that creates a node on the copy.
 */
export async function openStoppedCopy(engine, address, { wallMs, bootId }) {
  const folder = mkdtempSync(join(fileURLToPath(new URL('.', import.meta.url)), 'stopped-'))
  cpSync(address.folder, folder, { recursive: true })
  let stoppedAtMs
  const clock = {
    wallMs: () => wallMs,
    monotonicMs: () => stoppedAtMs ?? performance.now(),
    bootId,
  }
  const runtime = { ...nodeRuntime(), clock }
  const { drivers } = await openEngine(engine, { folder }, { runtime })
  // The cluster's member elects itself after a timeout. This last step is longer than that, and far shorter than a lease.
  stoppedAtMs = performance.now() + 500
  return (more) => holdfast({ namespace: 'shop', runtime, observe: [], ...drivers, ...more })
}

export const tokensOf = (held) => held.map(({ token }) => String(token))
export const holdersOf = async (locks, key) => (await locks.inspect(key)).holders

/** Checks that the holders with these tokens keep others out, and then ends their leases. */
export async function evictHolders(locks, key, tokens) {
  assert.deepEqual(tokensOf(await holdersOf(locks, key)), tokens)
  assert.equal(await locks.tryAcquire(key), undefined)
  await locks.evict(key)
}
