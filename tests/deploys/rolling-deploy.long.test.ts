import { fork } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, it, onTestFinished } from 'vitest'
import { builtRelease, previousRelease, project } from '../golden/stores.mjs'
import { features } from './features.mjs'
import { rollingDeploy } from './rolling-deploy.mjs'

const freeAddress = () =>
  new Promise((resolve) => {
    const server = createServer().listen(0, '127.0.0.1', () => {
      const { port } = server.address()
      server.close(() => resolve(`127.0.0.1:${port}`))
    })
  })

function realProcesses(firstBuild: string) {
  const root = mkdtempSync(join(tmpdir(), 'holdfast-deploy-'))
  const children = []
  onTestFinished(() => {
    for (const child of children) child.kill('SIGKILL')
    rmSync(root, { recursive: true, force: true, maxRetries: 5 })
  })
  async function start({ generation, ...given }) {
    const settings = {
      ...given,
      build: generation === 1 ? firstBuild : project,
      store: join(root, 'store.db'),
      folder: join(root, `${given.name}-${generation}`),
    }
    const program = new URL('program.live-child.mjs', import.meta.url)
    const child = fork(program, [JSON.stringify(settings)], { execArgv: [] })
    children.push(child)
    const calls = []
    const respond = () => new Promise((resolve, reject) => calls.push({ resolve, reject }))
    child.on('message', ({ id, value, failure }) =>
      failure === undefined ? calls[id].resolve(value) : calls[id].reject(new Error(failure)),
    )
    child.once('exit', () => {
      for (const { reject } of calls) reject(new Error(`${given.name} has exited`))
    })
    await respond()
    return {
      async call(command, ...given) {
        child.send({ id: calls.length, command, given })
        const value = await respond()
        if (command === 'stop') child.kill('SIGKILL')
        return value
      },
    }
  }
  return { sleep, address: freeAddress, start }
}

describe.each(['this release', 'the previous release'])('a rolling deploy from %s', (from) => {
  it.each(Object.keys(features))('loses nothing: %s', async (feature) => {
    const build = from === 'this release' ? project : builtRelease(previousRelease)
    await rollingDeploy(realProcesses(build), feature)
  })
})
