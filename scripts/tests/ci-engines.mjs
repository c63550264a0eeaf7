/**
 * The engines on which CI runs each live test. The release gate runs the rest.
 */
export const baseEngines = ['redis', 'postgres', 'pgbouncer']

/** CI has no time to run every test on these. */
export const extraEngines = ['mariadb', 'mysql']

/** `mysql` includes the conformance cases of every port. They run on MySQL alone, because both servers have the same routines. */
const onExtraEngines =
  /job|schedule|disturbances|batch-isolation|orms\/|sharding\/tables|mariadb|mysql|golden\/dumps|migrations\/sql\.|batch\/(input|map-reduce)/

/** The two share a driver, so the slowest files run only on the last engine named. `test:long` runs them on the other. */
const onOneExtraEngine =
  /guarantees\/stores\/|jobs-counts|jobs\/(attachments|unique-keys)|move\/jobs\/|migrations\/sql\.|workflow\/kills|job\/kills|workflow\/transactions|transactional-jobs|sharding\/tables|sharding\/pool/

/** `tests/drivers/mysql/conformance.live.test.ts` runs the same cases. */
const repeatedOnExtraEngines = /\/job\/stores\./

export function extraEnginesOf(path, engines = extraEngines) {
  // The contract also needs a broker.
  if (path.startsWith('tests/contract/')) return [...engines, 'nats']
  if (!onExtraEngines.test(path) || repeatedOnExtraEngines.test(path)) return []
  return onOneExtraEngine.test(path) ? engines.slice(-1) : engines
}
