/**
 * Which engines can be started here: where their programs are, and how to install what is missing. This is the
 * one place that decides whether a live suite runs, is skipped, or fails.
 */
import { existsSync, readdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import process from 'node:process'

interface Program {
  readonly file: string
  /** Debian and Ubuntu; `scripts/install-engines.sh` installs the same. */
  readonly packages: readonly string[]
  /** The install command, if `apt-get install` is not enough. */
  readonly install?: string
  /** Folders to search before the `PATH`. */
  readonly folders?: () => readonly string[]
}

export type EngineName =
  | 'redis'
  | 'redis8'
  | 'valkey'
  | 'postgres'
  | 'postgres18'
  | 'pgbouncer'
  | 'patroni'
  | 'pgbackrest'
  | 'litestream'
  | 'rabbitmq'
  | 'rabbitmq4'
  | 'mariadb'
  | 'mysql'
  | 'mysql9'
  | 'perconaToolkit'
  | 's3'
  | 'prometheus'
  | 'zipkin'
  | 'etcd'
  | 'etcd3.6'
  | 'zookeeper'
  | 'memcached'
  | 'nats'
  | 'kafka'
  | 'opensearch'
  | 'opensearchSecurity'
  | 'spark'
  | 'flink'
  | 'kubernetes'
  | 'redisson'
  | 'curator'
  | 'etcdctl'
  | 'consul'
  | 'eureka'
  | 'dubbo'
  | 'rocketmq'

const programs: Readonly<Record<EngineName, Program>> = {
  redis: { file: 'redis-server', packages: ['redis-server', 'redis-sentinel'] },
  redis8: {
    file: 'redis-8/bin/redis-server',
    packages: ['redis-server=8'],
    folders: () => ['/usr/local/lib'],
    install: 'sudo micromamba create -p /usr/local/lib/redis-8 -c conda-forge redis-server=8',
  },
  valkey: {
    file: 'valkey-server',
    packages: ['valkey-server'],
    folders: () => ['/usr/local/lib/valkey/bin'],
    install: 'sudo micromamba create -p /usr/local/lib/valkey -c conda-forge valkey-server',
  },
  postgres: { file: 'postgres', packages: ['postgresql'], folders: postgresFolders },
  postgres18: {
    file: 'postgresql-18/bin/postgres',
    packages: ['postgresql=18'],
    folders: () => ['/usr/local/lib'],
    install: 'sudo micromamba create -p /usr/local/lib/postgresql-18 -c conda-forge postgresql=18',
  },
  pgbouncer: {
    file: 'pgbouncer',
    packages: ['postgresql', 'pgbouncer'],
    folders: () => ['/usr/sbin'],
  },
  patroni: { file: 'patroni', packages: ['postgresql', 'patroni', 'python3-etcd', 'etcd-server'] },
  pgbackrest: { file: 'pgbackrest', packages: ['postgresql', 'pgbackrest'] },
  litestream: {
    file: 'litestream',
    packages: ['litestream'],
    folders: () => ['/usr/local/lib/litestream/bin'],
    install: 'sudo micromamba create -p /usr/local/lib/litestream -c conda-forge litestream',
  },
  rabbitmq: {
    // Not the one in /usr/sbin, which changes the user and sets paths of its own.
    file: 'rabbitmq-server',
    packages: ['rabbitmq-server'],
    folders: () => ['/usr/lib/rabbitmq/bin'],
  },
  rabbitmq4: {
    file: 'rabbitmq-4/bin/rabbitmq-server',
    packages: ['rabbitmq-server=4'],
    folders: () => ['/usr/local/lib'],
    install: 'sudo micromamba create -p /usr/local/lib/rabbitmq-4 -c conda-forge rabbitmq-server=4',
  },
  mariadb: {
    file: 'mariadbd',
    packages: ['mariadb-server-core', 'mariadb-client-core'],
    folders: () => ['/usr/sbin'],
  },
  mysql: mysqlProgram('8.4'),
  mysql9: mysqlProgram('9'),
  perconaToolkit: { file: 'pt-online-schema-change', packages: ['percona-toolkit'] },
  s3: {
    file: 'minio',
    packages: ['minio-server'],
    install: 'micromamba install -c conda-forge minio-server',
  },
  prometheus: { file: 'prometheus', packages: ['prometheus'] },
  zipkin: {
    file: 'zipkin-server-slim.jar',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/zipkin'],
    install: 'sudo scripts/install-engines.sh zipkin',
  },
  etcd: { file: 'etcd', packages: ['etcd-server'] },
  'etcd3.6': {
    file: 'etcd-3.6/etcd',
    packages: ['etcd=3.6'],
    folders: () => ['/usr/local/lib'],
    install: 'sudo scripts/install-engines.sh etcd3.6',
  },
  zookeeper: {
    file: 'zookeeper.jar',
    packages: ['zookeeper', 'openjdk=25'],
    folders: () => ['/usr/share/java'],
    install: 'sudo scripts/install-engines.sh zookeeper',
  },
  memcached: { file: 'memcached', packages: ['memcached'] },
  kafka: {
    file: 'kafka_2.13.jar',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/kafka'],
    install: 'sudo scripts/install-engines.sh kafka',
  },
  opensearch: {
    file: 'OpenSearchNode.class',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/opensearch'],
    install: 'sudo scripts/install-engines.sh opensearch',
  },
  opensearchSecurity: {
    file: 'OpenSearchNode.class',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/opensearchSecurity'],
    install: 'sudo scripts/install-engines.sh opensearchSecurity',
  },
  spark: {
    file: 'spark/bin/spark-submit',
    packages: ['openjdk=25', 'python3-venv'],
    folders: () => ['/usr/local/lib'],
    install: 'sudo scripts/install-engines.sh spark',
  },
  flink: {
    file: 'FlinkSql.class',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/flink'],
    install: 'sudo scripts/install-engines.sh flink',
  },
  kubernetes: {
    file: 'kube-apiserver',
    packages: ['etcd-server', 'kubernetes-server'],
    folders: () => ['/usr/local/lib/kubernetes/bin'],
    install: 'sudo scripts/install-engines.sh kubernetes',
  },
  redisson: {
    file: 'redisson.jar',
    packages: ['redis-server', 'openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/redisson'],
    install: 'sudo scripts/install-engines.sh redisson',
  },
  curator: {
    file: 'curator-recipes.jar',
    packages: ['zookeeper', 'openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/curator'],
    install: 'sudo scripts/install-engines.sh curator',
  },
  etcdctl: { file: 'etcdctl', packages: ['etcd-server', 'etcd-client'] },
  consul: {
    file: 'consul',
    packages: ['consul'],
    folders: () => ['/usr/local/lib/consul/bin'],
    install: 'sudo scripts/install-engines.sh consul',
  },
  eureka: {
    file: 'eureka-core.jar',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/eureka'],
    install: 'sudo scripts/install-engines.sh eureka',
  },
  dubbo: {
    file: 'dubbo.jar',
    packages: ['openjdk=25', 'maven=3.10', 'protobuf-compiler', 'libprotobuf-dev'],
    folders: () => ['/usr/local/lib/dubbo'],
    install: 'sudo scripts/install-engines.sh dubbo',
  },
  rocketmq: {
    file: 'rocketmq-proxy.jar',
    packages: ['openjdk=25', 'maven=3.10'],
    folders: () => ['/usr/local/lib/rocketmq'],
    install: 'sudo scripts/install-engines.sh rocketmq',
  },
  nats: { file: 'nats-server', packages: ['nats-server'], folders: () => ['/usr/sbin'] },
}

export const engineNames: readonly EngineName[] = Object.keys(programs) as EngineName[]

/** Debian has no MySQL, and a `mysqld` on its `PATH` is MariaDB. */
function mysqlProgram(version: string): Program {
  return {
    file: `mysql-${version}/bin/mysqld`,
    packages: [`mysql-server=${version}`],
    folders: () => ['/usr/local/lib'],
    install: `sudo micromamba create -p /usr/local/lib/mysql-${version} -c conda-forge mysql-server=${version} mysql-client=${version}`,
  }
}

/** The newest version first. */
function postgresFolders(): string[] {
  const root = '/usr/lib/postgresql'
  try {
    const versions = readdirSync(root).sort((left, right) => Number(right) - Number(left))
    return versions.map((version) => join(root, version, 'bin'))
  } catch {
    return []
  }
}

function findProgram({ file, folders }: Program): string | undefined {
  return [...(folders?.() ?? []), ...(process.env.PATH ?? '').split(delimiter)]
    .filter((folder) => folder !== '')
    .map((folder) => join(folder, file))
    .find((path) => existsSync(path))
}

/** The URL of an external server, from a variable such as `HOLDFAST_TEST_REDIS=redis://…`. */
export const externalUrl = (name: EngineName): string | undefined =>
  process.env[`HOLDFAST_TEST_${name.toUpperCase().replace('.', '_')}`]

export interface Availability {
  readonly available: boolean
  /** Says what is missing, and which command installs it. */
  readonly reason: string | undefined
  /** The package names on Debian and Ubuntu. */
  readonly packages: readonly string[]
}

/** Whether an engine can be started on this machine, and how to install it if not. */
export function engineAvailable(name: EngineName): Availability {
  const { file, packages } = programs[name]
  const available = externalUrl(name) !== undefined || findProgram(programs[name]) !== undefined
  const install =
    programs[name].install ?? `sudo apt-get install --no-install-recommends ${packages.join(' ')}`
  const reason = available ? undefined : `${file} is not installed; ${install}`
  return { available, reason, packages }
}

/** Returns the path of the engine's server program, or throws an error with the install command. */
export function enginePath(name: EngineName): string {
  const path = findProgram(programs[name])
  if (path !== undefined) return path
  throw new Error(engineAvailable(name).reason ?? `${name} runs elsewhere only`)
}

export type SuiteDecision =
  | { readonly run: true }
  | { readonly run: false; readonly as: 'skipped' | 'failed'; readonly reason: string }

export interface SuiteNeeds {
  readonly engines: readonly EngineName[]
  /** The suite kills or pauses its servers, so it cannot use those of `HOLDFAST_TEST_…=URL`. */
  readonly controlled: boolean
}

/**
 * By default, a suite runs if its engines are installed. If `HOLDFAST_TEST_ENGINES` is set (to `redis,postgres` or `all`, for
 * example), the listed engines must be installed, and suites that need others are skipped.
 */
export function decideSuite(
  { engines, controlled }: SuiteNeeds,
  requested: string | undefined = process.env.HOLDFAST_TEST_ENGINES,
): SuiteDecision {
  const names = requested === 'all' ? engineNames : requested?.split(',').map((name) => name.trim())
  const unknown = names?.find((name) => !engineNames.some((engine) => engine === name))
  if (unknown !== undefined) {
    const reason = `no engine is called "${unknown}"; known: ${engineNames.join(', ')}`
    return { run: false, as: 'failed', reason }
  }
  for (const name of engines) {
    if (names !== undefined && !names.includes(name)) {
      return { run: false, as: 'skipped', reason: `${name} was not asked for` }
    }
    if (controlled && externalUrl(name) !== undefined) {
      return {
        run: false,
        as: 'skipped',
        reason: `${name} runs elsewhere, so the test cannot kill it`,
      }
    }
    const { reason } = engineAvailable(name)
    if (reason !== undefined) {
      return { run: false, as: names === undefined ? 'skipped' : 'failed', reason }
    }
  }
  return { run: true }
}
