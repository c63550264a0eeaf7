/**
 * ZooKeeper, as a single server or as an ensemble that elects its leader. Sessions can be as short as 400 milliseconds.
 */
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Tls } from '../../core/runtime/tls/credentials.ts'
import { enginePath } from './availability.ts'
import { type EngineServer, externalServer, startServer } from './engine-server.ts'
import { freePort, freePorts } from './ports.ts'
import { probeTcp } from './tcp-probe.ts'
import { untilOne } from './until.ts'
import { dataFolder } from './workspace.ts'

const javaOptions = [
  '-Xms32m',
  '-Xmx128m',
  '-XX:+UseSerialGC',
  '-XX:TieredStopAtLevel=1', // starts faster, at the cost of peak performance
  '-Djava.net.preferIPv4Stack=true',
  '-Dzookeeper.forceSync=no', // the kernel has each write before it is acknowledged: enough for `kill`
  '-Dzookeeper.4lw.commands.whitelist=*',
  '-Dzookeeper.admin.enableServer=false', // it would listen to the network, on port 8080
]

const logging = `log4j.rootLogger=WARN, console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=%d %p %c{1} %m%n
`

export interface ZookeeperServerOptions {
  /** Lines of `zoo.cfg`, such as `{ enforceQuota: 'true' }`. */
  readonly settings?: Readonly<Record<string, string>>
}

/** Starts one ZooKeeper server for tests. */
export async function zookeeperServer({
  settings,
}: ZookeeperServerOptions = {}): Promise<EngineServer> {
  const external = settings ? undefined : externalServer('zookeeper')
  if (external !== undefined) return external
  return startMember(await freePort(), 1, settings ?? {})
}

/** Starts one ZooKeeper server that serves TLS on `securePort`, where it requires client certificates. */
export function zookeeperServerWithTls(
  tls: Required<Tls>,
  securePort: number,
): Promise<EngineServer> {
  const folder = dataFolder('zookeeper')
  const keyStore = join(folder, 'own.pem')
  const trustStore = join(folder, 'trusted.pem')
  writeFileSync(keyStore, tls.key + tls.cert)
  writeFileSync(trustStore, tls.ca)
  const settings = {
    secureClientPortAddress: '127.0.0.1',
    secureClientPort: String(securePort),
    serverCnxnFactory: 'org.apache.zookeeper.server.NettyServerCnxnFactory',
    'ssl.keyStore.location': keyStore,
    'ssl.trustStore.location': trustStore,
  }
  return freePort().then((port) => startMember(port, 1, settings, folder))
}

/** Starts a ZooKeeper ensemble, which is available while a majority of its servers is running. */
export async function zookeeperEnsemble(size = 3): Promise<readonly EngineServer[]> {
  const ports = await freePorts(size * 3)
  const numbers = Array.from({ length: size }, (_, index) => index + 1)
  const ensemble = Object.fromEntries(
    numbers.map((number) => {
      const [quorum, election] = ports.slice(size + 2 * (number - 1))
      return [`server.${number}`, `127.0.0.1:${quorum}:${election}`]
    }),
  )
  return Promise.all(numbers.map((number) => startMember(ports[number - 1] ?? 0, number, ensemble)))
}

async function startMember(
  port: number,
  number: number,
  overrides: Readonly<Record<string, string>>,
  folder = dataFolder('zookeeper'),
): Promise<EngineServer> {
  const file = join(folder, 'zoo.cfg')
  const settings = {
    tickTime: 200, // sessions last 2 to 20 ticks, but the next line raises the maximum
    maxSessionTimeout: 120_000_000,
    initLimit: 50,
    syncLimit: 10,
    dataDir: folder,
    clientPortAddress: '127.0.0.1',
    clientPort: port,
    maxClientCnxns: 0,
    ...overrides,
  }
  writeFileSync(join(folder, 'myid'), `${number}\n`)
  writeFileSync(
    file,
    Object.entries(settings)
      .map(([name, value]) => `${name}=${value}\n`)
      .join(''),
  )
  writeFileSync(join(folder, 'log4j.properties'), logging)
  const jar = enginePath('zookeeper')
  // Debian's jar names neither a logger nor the part of Netty that TLS needs.
  const extraJars = ['slf4j-log4j12.jar', 'log4j-1.2.jar', 'netty-codec.jar']
  const classPath = [folder, jar, ...extraJars.map((name) => join(dirname(jar), name))].join(':')
  return startServer({
    name: 'zookeeper',
    url: `zookeeper://127.0.0.1:${port}`,
    port,
    folder,
    file: 'java',
    args: [
      ...javaOptions,
      '-cp',
      classPath,
      'org.apache.zookeeper.server.quorum.QuorumPeerMain',
      file,
    ],
    isReady: () =>
      probeTcp({
        port,
        request: 'srvr',
        read: (received) =>
          /Mode: (standalone|leader|follower)/.test(received.toString()) || undefined,
      }),
  })
}

/** Waits for a leader and returns it. */
export function zookeeperLeader(servers: readonly EngineServer[]): Promise<EngineServer> {
  const read = (received: Buffer) => received.includes('Mode: leader') || undefined
  return untilOne('a ZooKeeper server leads', servers, ({ port }) =>
    probeTcp({ port, request: 'srvr', read }),
  )
}
