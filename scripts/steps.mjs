/**
 * Runs the steps of CI or of the checks, and ends with their times and `N passed, N failed`. It counts tests where a step
 * reports them, and otherwise the step itself. A step is `[name, command, environment]`.
 */
import { execFileSync, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import process from 'node:process'
import { root } from './sources.mjs'

export const npx = (...command) => ['npx', '--no-install', ...command]
export const node = (...command) => [process.execPath, ...command]
export const npmRun = (script) => ['npm', 'run', '--silent', script]

/** Parsing extra certificates can triple the start-up time of Node. Only npm may need them, unless it has its own. */
export function dropExtraCertificates() {
  const cafile = execFileSync('npm', ['config', 'get', 'cafile'], { encoding: 'utf8' }).trim()
  if (existsSync(cafile)) delete process.env.NODE_EXTRA_CA_CERTS
}

export function run(command, environment, onText) {
  const [file, ...parameters] = command
  return new Promise((resolve) => {
    let output = ''
    const child = spawn(file, parameters, {
      cwd: root,
      env: { ...process.env, NO_COLOR: '1', ...environment },
    })
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => {
        output += text
        onText(text)
      })
    }
    child.once('close', (code) => resolve({ code, output }))
  })
}

/** Tests counted by the runner's closing line, else the step itself. */
function counts({ code, output }) {
  const [, line] = /^\s*Tests\s+(.+)$/m.exec(output) ?? []
  const number = (word) => Number(new RegExp(`(\\d+) ${word}`).exec(line ?? '')?.[1] ?? 0)
  const passed = number('passed')
  const failed = number('failed')
  if (line === undefined) return code === 0 ? [1, 0] : [0, 1]
  return [passed, code !== 0 && failed === 0 ? 1 : failed]
}

export const failuresIn = (output) => output.match(/^( FAIL .*\n.{0,200}|FAILED .{0,300})/gm) ?? []

let passed = 0
let failed = 0
const summary = []

/** With `buffered`, the output is printed when the step ends, so that it does not mix with that of another step. */
export async function step([name, command, environment = {}], { buffered = false } = {}) {
  const title = `\n── ${name} ${JSON.stringify(environment)}`
  if (!buffered) console.log(title)
  const startedAt = Date.now()
  const result = await run(command, environment, (text) => buffered || process.stdout.write(text))
  if (buffered) console.log(`${title}\n${result.output}`)
  const [good, bad] = counts(result)
  passed += good
  failed += bad
  const seconds = ((Date.now() - startedAt) / 1_000).toFixed(1)
  summary.push(`${bad === 0 ? 'ok    ' : 'FAILED'} ${seconds.padStart(7)} s  ${name}`)
  // Repeated at the end, where people look first.
  if (bad > 0) summary.push(...failuresIn(result.output))
}

export function report() {
  console.log(`\n${summary.join('\n')}\n${passed} passed, ${failed} failed`)
  process.exitCode = failed === 0 ? 0 : 1
}
