/**
 * What the probes of batch jobs, windows and logs share.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { check, names } from '../../harness/checks.ts'
import { request, type Scene } from '../../harness/scene.ts'

export function pathOf(scene: Scene, name: string): string {
  const folder = scene.once('folder', () => {
    const made = mkdtempSync(join(tmpdir(), 'holdfast-contract-'))
    scene.defer(() => rmSync(made, { recursive: true, force: true }))
    return made
  })
  return join(folder, name)
}

/** Rule 1 for synchronous functions, which cannot await the callback of the shared case. They call `observe`. */
export async function seesNoOtherContext(scene: Scene) {
  const own = await request.run('the first request', () => scene.start())
  await Promise.all(names('request', 6).map((id) => request.run(id, () => own.complete(id))))
  const foreign = scene.contexts.find(({ id, seen }) => seen !== undefined && seen !== id)
  check(scene.contexts.length >= 6, 'the functions did not run')
  check(!foreign, `a function saw another context: ${JSON.stringify(foreign)}`)
}
