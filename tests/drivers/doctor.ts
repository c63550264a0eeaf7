/** Runs `holdfast doctor` of the built package. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'

export const project = fileURLToPath(new URL('../../', import.meta.url))

export function doctor(args, env = {}) {
  const values = [join(project, 'dist/tools/cli/main.js'), 'doctor', ...args]
  return new Promise((resolve) => {
    execFile(
      process.execPath,
      values,
      { env: { ...process.env, ...env } },
      (error, stdout, stderr) => resolve({ code: error?.code ?? 0, stdout, text: stdout + stderr }),
    )
  })
}

/** With `--json`. The exit code must agree with `ok`. */
export async function report(args, env = {}) {
  const { code, stdout, text } = await doctor([...args, '--json'], env)
  expect(stdout, text).toMatch(/^\{/)
  const found = JSON.parse(stdout)
  expect(code, text).toBe(found.ok ? 0 : 1)
  return { ...found, of: (subject) => found.findings.find((one) => one.subject === subject) }
}
