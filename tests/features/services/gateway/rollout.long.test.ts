/** A blue-green release behind the gateway, for a browser with a sticky session. */
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { registration, rollout } from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { backend, front, sendRequest, until } from './fixture.ts'

it('BG-6: a sticky session moves to the new release, and back when that answers 500', async () => {
  const { node, url, folder } = await front([], { to: 'site', sticky: 'cookie' })
  async function deploy(release: string, status: number): Promise<void> {
    const otherwise = sqlite(join(folder, 'gateway.db'))
    const host = holdfast({ namespace: node.namespace, process: release, release, otherwise })
    onTestFinished(() => host.stop({ drainMs: 0 }))
    const address = await backend((_, response) => response.writeHead(status).end(release))
    registration(host, 'site', { address, ttlMs: 600_000 })
    await host.start()
  }
  let cookie = ''
  const servedBy = (release: string) =>
    until(async () => {
      const { body, headers } = await sendRequest(url, undefined, { headers: { cookie } })
      cookie = headers['set-cookie']?.[0]?.split(';')[0] ?? cookie
      return body === release
    })
  await deploy('blue', 200)
  await servedBy('blue')
  const switching = rollout(node, 'site', {
    service: 'site',
    percents: [100],
    everyMs: 1_000,
    callsMin: 20,
    healthy: (next, present) => next.errorShare <= present.errorShare + 0.2,
  })
  const { id } = await switching.begin({ release: 'green' })
  await deploy('green', 500)
  await servedBy('green')
  await servedBy('blue')
  expect(await switching.wait(id)).toMatchObject({
    reason: expect.stringContaining('green had 100.0 % errors'),
  })
})
