/** A folder and a started node on the real machine, both gone after the test. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { type HoldfastNode, holdfast } from '../../../../src/index.ts'

export function temporaryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-jobs-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  return folder
}

export async function startedNode(): Promise<{ node: HoldfastNode; folder: string }> {
  const folder = temporaryFolder()
  const node = holdfast({ namespace: 'jobs', otherwise: sqlite(`${folder}/jobs.db`), observe: [] })
  onTestFinished(() => node.stop({ drainMs: 1_000 }))
  await node.start()
  return { node, folder }
}
