import { spawnSync } from 'node:child_process'
import { expect, it } from 'vitest'

const library = new URL('../../../dist/api/cli.js', import.meta.url).href

function run(start: string) {
  const code = `import { serviceProcess } from '${library}'; await serviceProcess(${start}); console.log('started')`
  const env = { HOLDFAST_INSTANCE: 'a-1', HOLDFAST_SERVICE: 'a', HOLDFAST_DATA: '.' }
  return spawnSync(process.execPath, ['--input-type=module', '-e', code], { env, encoding: 'utf8' })
}

it('HL-2: SIGTERM during the start finishes the cleanup and exits with 0', () => {
  const ended = run(`({ onStop }) => new Promise((_, reject) => {
    setInterval(() => {}, 1_000)
    onStop(async () => {
      reject(new Error('the wait was aborted'))
      await new Promise((resolve) => setTimeout(resolve, 20))
      console.log('closed')
    })
    process.kill(process.pid, 'SIGTERM')
  })`)
  expect(ended).toMatchObject({
    status: 0,
    stdout: 'closed\n',
    stderr: 'stopped while it was starting: the wait was aborted\n',
  })
})

it('HL-2: a start that fails by itself exits with 1', () => {
  const ended = run(`async () => { throw new Error('no database') }`)
  expect(ended).toMatchObject({ status: 1, stderr: expect.stringContaining('no database') })
})
