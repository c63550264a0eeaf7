/**
 * `--start`: starts the engines that flags name, as servers of this process, and puts their URLs in place of the names:
 * `--leases redis --otherwise postgres --start`. They end with this process, and their data with them.
 */
import {
  type EngineServer,
  etcdCluster,
  postgresServer,
  rabbitmqServer,
  redisServer,
  zookeeperEnsemble,
} from 'holdfast/testing/engines'

/** One URL for all members of a group. */
export const groupUrl = (engine: string, members: readonly EngineServer[]): string =>
  `${engine}://${members.map(({ host, port }) => `${host}:${port}`).join()}`

const servers: Readonly<Record<string, () => Promise<{ readonly url: string }>>> = {
  etcd: async () => ({ url: groupUrl('etcd', await etcdCluster()) }),
  zookeeper: async () => ({ url: groupUrl('zookeeper', await zookeeperEnsemble()) }),
  redis: () => redisServer(),
  rabbitmq: () => rabbitmqServer(),
  postgres: () => postgresServer({ settings: { max_connections: '200' } }),
}

export async function withEngines(flags: readonly string[]): Promise<readonly string[]> {
  if (!flags.includes('--start')) return flags
  const started = new Map<string, Promise<{ readonly url: string }>>()
  const urls = flags.map(async (flag) => {
    const [, before = '', name = flag] = /^(--[\w-]+=)(.*)$/.exec(flag) ?? []
    const start = Object.hasOwn(servers, name) ? servers[name] : undefined
    if (start === undefined) return flag
    const server = started.get(name) ?? start()
    started.set(name, server)
    return before + (await server).url
  })
  return (await Promise.all(urls)).filter((flag) => flag !== '--start')
}
