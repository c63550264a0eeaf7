/** How a command hears that it should stop, on a real process. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'

const program = `const { stopRequested } = await import('./dist/tools/cli/stop-request.js')
  const alive = setInterval(() => {}, 1000)
  const requested = stopRequested()
  console.log('up')
  await requested
  console.log('stopping')
  setTimeout(() => (console.log('drained'), clearInterval(alive)), 700)`

it('a Ctrl-C that npm passes on a second time does not end the drain', async () => {
  const child = spawn(process.execPath, ['--input-type=module', '-e', program])
  await once(child.stdout, 'data')
  child.kill('SIGINT')
  await sleep(20)
  child.kill('SIGINT')
  expect(await once(child, 'exit')).toEqual([0, null])
})

it('under npx, a command drains when the shell above it has taken the SIGTERM', async () => {
  const env = { ...process.env, npm_lifecycle_script: 'holdfast', PROGRAM: program }
  const shell = spawn(
    'sh',
    ['-c', `"${process.execPath}" --input-type=module -e "$PROGRAM"; true`],
    { env },
  )
  await once(shell.stdout, 'data')
  shell.kill('SIGTERM')
  expect((await shell.stdout.toArray()).join('')).toBe('stopping\ndrained\n')
})
