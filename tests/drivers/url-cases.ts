/**
 * What every driver does with a URL, tried from a real script: it exits by itself, and shows no password.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, it, onTestFinished } from 'vitest'
import { freePort } from '../../src/testing/engines/ports.ts'

/** Has every character that means something in a URL. */
export const password = 'Hunter2 @:/?#%&+ü-tail9'
const wrongPassword = 'Hunter2-wrong-tail9'

export interface Plan {
  driver: string
  url: string
  port: string
  action?: string
  hidden?: string[]
  options?: object
  client?: string
}

export function startScript(plan: Plan) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-url-'))
  const env = {
    ...process.env,
    PLAN: JSON.stringify({ action: 'use', ...plan }),
    FILE: join(folder, 'own.db'),
  }
  const file = fileURLToPath(new URL('./script.live-child.mjs', import.meta.url))
  const child = spawn(process.execPath, [file], { env, timeout: 90_000, killSignal: 'SIGKILL' })
  onTestFinished(() => {
    child.kill('SIGKILL')
    rmSync(folder, { recursive: true, force: true })
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
  const closed = once(child, 'close')
  return {
    output: () => output,
    /** @returns the output, once the script has reached its end and exited by itself. */
    async ended() {
      child.stdin.end()
      const [code] = await closed
      expect({ code, isDone: output.includes('done\n') }, output.slice(-3_000)).toEqual({
        code: 0,
        isDone: true,
      })
      return output
    },
  }
}

export const runScript = (plan: Plan) => startScript(plan).ended()

export function withLogin(url: string, user: string, secret = password): string {
  return url.replace(/\/\/([^/]*@)?/, `//${user}:${encodeURIComponent(secret)}@`)
}

export async function expectFailure(plan: Plan, failure: RegExp): Promise<void> {
  const output = await runScript({ ...plan, action: 'fail' })
  expect(/^failed: .*/m.exec(output)?.[0]).toMatch(failure)
  const { username } = new URL(plan.url)
  const basic = [password, wrongPassword].map((one) =>
    Buffer.from(`${username}:${one}`).toString('base64'),
  )
  const secrets = ['Hunter2', 'tail9', ...basic]
  expect(output.split('\n').filter((line) => secrets.some((one) => line.includes(one)))).toEqual([])
}

export interface UrlCases extends Omit<Plan, 'url'> {
  /** Of a running server; with `password`, if it has a `user`. */
  url(): string
  user?: string
  package?: string[]
  /** What a wrong password leads to. */
  refusal?: RegExp
}

export function urlCases({
  url,
  user,
  package: packages,
  refusal = /invalid/,
  ...plan
}: UrlCases): void {
  const { port } = plan
  it('a script exits by itself, and white space around the URL is ignored', () =>
    runScript({ ...plan, url: ` ${url()}\n` }))

  if (port === 'leases' || port === 'otherwise') {
    it('a script does not exit while it waits for a lock', () =>
      runScript({ ...plan, url: url(), action: 'wait' }))
  }
  if (port === 'queues' || port === 'otherwise') {
    it('a script does not exit while a consumer runs', () =>
      runScript({ ...plan, url: url(), action: 'consume' }))
  }
  if (user !== undefined) {
    it('a wrong password is refused and not shown', () =>
      expectFailure({ ...plan, url: withLogin(url(), user, wrongPassword) }, refusal))
  }
  it('a closed port is not applied, shows no password, and lets the script exit', async () => {
    const closed = url().replace(/127\.0\.0\.1:\d+/, `127.0.0.1:${await freePort()}`)
    await expectFailure(
      { ...plan, url: user === undefined ? closed : withLogin(closed, user) },
      /^failed: not-applied/,
    )
  })
  if (packages !== undefined) {
    it('the package to install is named', () =>
      expectFailure(
        { ...plan, url: url(), hidden: packages },
        new RegExp(`invalid: .*npm install ${packages[0].replace('/promise', '')}`),
      ))
  }
}
