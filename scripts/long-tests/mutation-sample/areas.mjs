/**
 * What a sample can be drawn from. `tests` selects CI's tests of the area, cheapest first.
 */
export const areas = {
  jobs: {
    sources: ['src/features/jobs'],
    size: 300,
    engines: 'redis,postgres',
    /** By Vitest project. The largest simulations are left out, because they take most of the time. */
    tests: {
      unit: /^tests\/(features\/jobs\/(?!disturbances)|tools\/console\/work\/(health|jobs|runs|schedules)\/)|job-metrics/,
      simulations:
        /^tests\/features\/jobs\/(?!.*(large-runs|edits|\/workflow\.sim))|check-replay|nestjs\/jobs/,
      live: /^tests\/(features\/jobs\/(guarantees\/|workflow\/(?!kills)|schedules\/|job\/(jobs|threads))|orms\/jobs)/,
    },
  },
  pool: {
    sources: [
      'src/features/sharding/routing',
      'src/features/sharding/merge',
      'src/features/sharding/pool',
    ],
    size: 60,
    engines: 'postgres,mysql',
    /** A mutant that leaves a lock makes a test wait, in each of the runs that look for it. */
    waitMsMax: 90_000,
    /** The first need no server. The tests of ORMs, migrations and reshardings also use the pool, but are left out for their cost. */
    tests: [
      /^tests\/features\/sharding\/(plans|pool)\/(?!.*\.live\.)/,
      /^tests\/features\/sharding\/pool\/faults\/postgres/,
      /^tests\/features\/sharding\/pool\/faults\/mysql/,
      /^tests\/features\/sharding\/(plans\/|pool\/(?!mysql\.|mariadb\.))/,
      /^tests\/features\/sharding\/pool\/mysql\./,
    ],
  },
}
