/** Bugs in logs and rates on SQLite, and in the topics on top of logs. */
/* biome-ignore-all lint/suspicious/noTemplateCurlyInString: mutants are source text. */
const mutant = (id, scenario, file, from, to, breaks) => ({ id, scenario, file, from, to, breaks })
const sqlite = 'src/drivers/sqlite/logs'
const shared = 'src/drivers/shared/logs'
const topic = 'src/features/messaging/topic'

export const logs = [
  mutant(
    'checkpoint-of-old-owner',
    'logs',
    `${sqlite}/group-statements.ts`,
    'AND partition = ?3 AND epoch = ?4`',
    'AND partition = ?3 AND ?4 >= 0`',
    'who has lost a partition moves the checkpoint of its next owner',
  ),
  mutant(
    'time-found-in-two-looks',
    'logs',
    `${sqlite}/entries.ts`,
    'return formatPosition((await queryNumber(atSql, [id, partition, Math.floor(timeMs)])) ?? 0)',
    'const value = await queryNumber(atSql, [id, partition, Math.floor(timeMs)])\n      const last = await queryNumber(newestSql, [id, partition])\n      return formatPosition(last === value ? last : Math.max(value ?? 0, last ?? 0))',
    'what is appended while a reader looks for a time is passed over',
  ),
  mutant(
    'page-taken-for-the-end',
    'logs',
    `${shared}/log-reader.ts`,
    '    if (page.entries.length > 0 && !page.isLast) return page\n    const nowMs',
    '    const nowMs',
    'a full page is taken for the last one, and the next waits',
  ),
  mutant(
    'lost-partition-not-told',
    'logs',
    `${shared}/held-partitions.ts`,
    'if (nowMs >= partition.untilMs) lose(partition)',
    'if (nowMs >= partition.untilMs + 60_000) lose(partition)',
    'a member that is cut off works on while another has its partition',
  ),
  mutant(
    'limits-one-by-one',
    'logs',
    'src/drivers/sqlite/rates/take-statement.ts',
    'p.cost * a.allowed',
    'p.cost * (p.cost * p.every <= p.capacity * p.every - p.used)',
    'of several limits, those that could give lose what the others refused',
  ),
  mutant(
    'checkpoint-before-effect',
    'topic',
    `${topic}/partition-worker.ts`,
    'const isHandled = await',
    'this.#committer.markDone(entry.position)\n      const isHandled = await',
    'the checkpoint passes a message whose handler has not returned',
  ),
  mutant(
    'failed-message-passed',
    'topic',
    `${topic}/entry-handler.ts`,
    'if (result === undefined) {',
    'if (result === undefined || attempt > 1) {',
    'the second failure of a handler counts as success',
  ),
]
