/**
 * What the probes of services share. Their server is a peer as well as the engine.
 */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import { discovery } from '../../../../src/api/services.ts'
import { cutter } from '../../../../src/api/testing/engines.ts'
import { check, eventually, pause, succeeds, watch } from '../../harness/checks.ts'
import type { Scene } from '../../harness/scene.ts'
import type { Limit, Setup } from '../../probe.ts'

/** @returns its address. By default it answers with the path. */
export async function httpPeer(
  scene: Scene,
  listener: RequestListener = ({ url }, response) => response.end(url),
) {
  const server = createServer({ keepAliveTimeout: 120_000 }, listener)
  await once(server.listen(0, '127.0.0.1'), 'listening')
  scene.defer(() => server.close().closeAllConnections())
  return `127.0.0.1:${server.address().port}`
}

/** A call waits only a second for an endpoint to appear, which a busy machine can exceed. */
export function untilListed({ node, scene }: Setup, service: string) {
  const { process } = node.runtime.identity
  return scene.once(`listed ${process}`, async () => {
    for await (const endpoints of discovery(node, service).watch())
      if (endpoints.some(({ instance }) => instance === process)) return
  })
}

export async function linkTo(scene: Scene, address: string) {
  const link = await cutter(`http://${address}`)
  scene.defer(link.close)
  return Object.assign(link, { address: `${link.host}:${link.port}` })
}

/** Short limits end a call to a peer that has gone silent, and a long one outlasts the silence. */
export async function checkSilentPeer(link, call: (limit: Limit) => Promise<unknown>) {
  await succeeds(call({}), 'a call to a healthy peer')
  link.hold()
  const short = [{ timeoutMs: 200 }, { signal: AbortSignal.timeout(200) }].map(call).map(watch)
  const long = succeeds(call({ timeoutMs: 120_000 }), 'a call with time left')
  watch(long)
  await eventually(() => short.every((one) => one.isSettled), 'a call outlasted its limit', 1_400)
  check(
    short.every((one) => one.hasFailed),
    'a silent peer answered',
  )
  link.heal()
  await long
}

/** @param connect defines a caller with these endpoints and this health check, and returns its call. */
export async function checkFirstHealthCheck(scene: Scene, connect) {
  let calls = 0
  const drained = await httpPeer(scene, ({ url }, response) => {
    if (url !== '/ready') calls += 1
    response.writeHead(url === '/ready' ? 503 : 200).end()
  })
  const call = await connect([drained, await httpPeer(scene)], { path: '/ready', everyMs: 600_000 })
  await pause(1_000)
  for (let count = 0; count < 6; count += 1) await call()
  check(calls === 0, 'an endpoint that has never passed its health check got calls')
}
