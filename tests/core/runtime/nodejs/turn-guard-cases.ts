import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'

export function turnGuardCases(command: () => string[], event = 'unhandledRejection'): void {
  function run(...args: string[]) {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-guard-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const [program = '', ...flags] = command()
    // Inside the project, Bun would follow `tsconfig.json` to the sources.
    const child = join(folder, 'main.mjs')
    copyFileSync(join(import.meta.dirname, 'turn-guard.live-child.mjs'), child)
    writeFileSync(join(folder, 'package.json'), '{"dependencies":{"holdfast":"*"}}')
    mkdirSync(join(folder, 'node_modules'))
    symlinkSync(join(import.meta.dirname, '../../../..'), join(folder, 'node_modules/holdfast'))
    return spawnSync(program, [...flags, child, join(folder, 'runs.db'), ...args], {
      cwd: folder,
      encoding: 'utf8',
      timeout: 60_000,
      env: { ...process.env, DO_NOT_TRACK: '1', DENO_NO_UPDATE_CHECK: '1', NODE_NO_WARNINGS: '1' },
    })
  }

  it("the application gets all its own rejections, and none of a workflow's", () => {
    const { stdout, stderr } = run(event)
    expect(stdout, stderr).toBe('{"status":"completed","leaked":[],"lost":0}')
  })

  it('without a listener, a rejection of the application ends the process', () => {
    expect(run()).toMatchObject({ status: 1, stderr: expect.stringContaining('rror: application') })
  })
}
