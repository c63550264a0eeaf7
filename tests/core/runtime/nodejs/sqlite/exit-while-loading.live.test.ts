import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'

const child = fileURLToPath(new URL('exit-while-loading.live-child.mjs', import.meta.url))

it.runIf(process.platform === 'linux').each([0, 0.5, 1, 2, 3, 5])(
  'process.exit() keeps its code %s ms after a thread has begun to load SQLite',
  (delayMs) => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-exit-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const parameters = [child, join(folder, 'shop.db'), String(delayMs)]
    const options = { encoding: 'utf8', timeout: 50_000, killSignal: 'SIGKILL' } as const
    const { status, stderr } = spawnSync(process.execPath, parameters, options)
    expect(status, stderr).toBe(7)
  },
  60_000,
)
