/** What a workflow function leaves unhandled stays with its run. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'

const child = join(import.meta.dirname, 'careless.live-child.mjs')

it.each([
  ['throw', 'unhandledRejection'],
  ['strict', 'uncaughtException'],
])(
  'the process lives with --unhandled-rejections=%s, and still gets its own errors',
  async (mode, own) => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-careless-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const args = [`--unhandled-rejections=${mode}`, child, join(folder, 'runs.db')]
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args)
    expect(stdout.trim().split('\n')).toEqual([
      'late: completed refused',
      'never: parked',
      'stray: completed early',
      'listener: failed from a listener',
      `${own}: the application's own`,
    ])
    expect(stderr).not.toContain('PromiseRejectionHandledWarning')
  },
)
