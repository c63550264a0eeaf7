/** Bugs in failover and in read-write splitting. */
const before =
  (scenario, area = 'features/recovery') =>
  ([id, file, from, to, breaks]) => ({
    id,
    scenario,
    file: `src/${area}/${file}.ts`,
    from,
    to,
    breaks,
  })

export const failover = [
  [
    'majority-is-enough',
    'replication/quorum',
    'names.length - confirmedBy)',
    '0)',
    'three of five servers elect a primary, while the other two have an order',
  ],
  [
    'longest-log-wins',
    'replication/quorum',
    'other.logTerm - one.logTerm ||',
    '',
    'a deposed primary is elected again',
  ],
  [
    'shortest-log-wins',
    'replication/quorum',
    'other.position - one.position',
    'one.position - other.position',
    'the standby that lacks an order is promoted',
  ],
  [
    'promotion-without-seal',
    'replication/election',
    'await seal(group, statuses, term)',
    'statuses',
    'standbys go on confirming to the old primary',
  ],
  [
    'commit-is-trusted',
    'replication/route',
    'done === undefined || (await isConfirmed(signal))',
    'true',
    'an order that only the primary has is acknowledged',
  ],
  [
    'duplicate-is-trusted',
    'replication/route',
    'if (await isConfirmed(signal)) throw',
    'if (true) throw',
    'a retry takes an unconfirmed order for a stored one',
  ],
].map(before('replication'))

export const onReplicas = [
  [
    'old-term-commands',
    'replication/postgres/member',
    'promised > promisedMax',
    'false',
    'a paused coordinator promotes a second primary',
  ],
  [
    'diverged-standby-counts',
    'replication/postgres/member',
    'logTerm === this.#term',
    'true',
    'a position of another history confirms a commit',
  ],
].map(before('splitBrain'))
onReplicas.push(
  before(
    'splitting',
    'features/sharding',
  )([
    'position-is-ignored',
    'read-write-split/reads',
    'if (atLeast &&',
    'if (false && ',
    'a user does not see their own write',
  ]),
)
