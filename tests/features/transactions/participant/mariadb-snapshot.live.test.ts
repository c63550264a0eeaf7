/** With `innodb_snapshot_isolation`, MariaDB rolls back a transaction that writes a row which is newer than its snapshot. */
import { createConnection } from 'mysql2/promise'
import { describe, expect, it, onTestFinished } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { engineSuiteWith, mariadbServer } from '../../../../src/api/testing/engines.ts'
import { participant } from '../../../../src/api/transactions.ts'
import { holdfast } from '../../../../src/index.ts'

engineSuiteWith(describe, { controlled: true })('mariadb', 'a participant on MariaDB', () => {
  it('undoes an effect that it had to wait for', async () => {
    const server = await mariadbServer()
    onTestFinished(server.stop)
    async function replica() {
      const database = mariadb(server.url)
      const node = holdfast({ namespace: 'shop', otherwise: database })
      const holds = participant(node, 'holds', { database })
      await node.start()
      const tx = await createConnection(server.url)
      onTestFinished(() => node.stop().then(() => tx.destroy()))
      const add = (units: number) => async () => {
        await tx.query('update stock set held = held + ?', [units])
      }
      return { holds, tx, add }
    }
    const [first, second] = [await replica(), await replica()]
    const rows = async (text: string) => (await first.tx.query(text))[0]
    await rows('create table stock as select 0 as held')
    for (const { tx } of [first, second]) await tx.query('begin')

    await first.holds.apply(first.tx, 'order', first.add(1))
    const undone = second.holds.undo(second.tx, 'order', second.add(-1))
    await expect
      .poll(() => rows("show global status like 'Innodb_row_lock_current_waits'"))
      .toMatchObject([{ Value: '1' }])
    await Promise.all([first.tx.query('commit'), undone])
    await second.tx.query('commit')

    expect(await rows('select held from stock')).toEqual([{ held: 0 }])
  })
})
