import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { check, eventually, watch } from '../../harness/checks.ts'
import type { Scene } from '../../harness/scene.ts'

/** @returns `undefined` if the watch ends first. */
export async function firstState(observed, matches, options?) {
  for await (const state of observed.watch(options)) if (matches(state)) return state
}

export const watchWaits = {
  'watch: signal': (observed, _key, limit) => firstState(observed, () => false, limit),
}

/** For synchronous callbacks, which the shared case cannot block. */
export function checkContexts({ contexts }: Scene) {
  const foreign = contexts.filter(({ id, seen }) => seen !== undefined && seen !== id)
  check(contexts.length > 0, 'no callback ran')
  check(
    foreign.length === 0,
    `${foreign.length} of ${contexts.length} callbacks saw another context`,
  )
}

/** Each call has a limit of 200 ms, and cannot succeed. */
export async function endsOnTime(calls: Record<string, Promise<unknown>>) {
  const watched = Object.entries(calls).map(([name, call]) => [name, watch(call)] as const)
  for (const [name, call] of watched) {
    await eventually(() => call.isSettled, `${name} is still waiting`, 1_400)
    check(
      ['not-applied', 'unknown'].includes(call.error?.outcome),
      `${name} ended with: ${call.error?.message}`,
    )
  }
}

export const tempFolder = (scene: Scene) =>
  scene.once('folder', () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-contract-'))
    scene.defer(() => rmSync(folder, { recursive: true, force: true }))
    return folder
  })
