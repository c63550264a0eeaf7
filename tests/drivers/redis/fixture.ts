/** Nodes on Redis that keep their events, and stop with the test. */
import { redis } from '../../../src/api/drivers/redis.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { holdfast } from '../../../src/index.ts'
import { redisCommand } from '../../../src/testing/engines/redis/redis-command.ts'

export function nodeOn(client, namespace = 'test') {
  const events = []
  const observe = [{ event: (name, fields) => void events.push({ name, ...fields }) }]
  const node = holdfast({ namespace, otherwise: redis(client), observe })
  const named = (name) => events.filter((event) => event.name === name)
  return { node, named, [Symbol.asyncDispose]: () => node.stop() }
}

export const sendCommand = ({ port }, words) => redisCommand(port, ...words.split(' '))

/** What `holdfast doctor URL` would list as not in order. */
export async function problemsOf(client, namespace = 'test') {
  const runtime = nodeRuntime()
  const findings = await redis(client).examine({ runtime, namespace }).finally(runtime.close)
  return findings.filter(({ severity }) => severity !== 'ok')
}

export const numbers = (length) => Array.from({ length }, (_, index) => index)
