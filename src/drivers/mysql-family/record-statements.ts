/**
 * The queries for records in MySQL and MariaDB. `routines/records.sql` has the procedures.
 */
import type { Poll } from './polls.ts'
import { nowUs, varchar } from './sql.ts'

const isLive = `value is not null and (expires is null or expires > ${nowUs})`

export const getStatement: string = `select name, value, cast(version as char) as version
  from holdfast_record where space = ? and name = ? and ${isLive}`

/**
 * For MariaDB. The second parameter is a JSON array of spaces and names. A value of more bytes than the first comes as the empty
 * string.
 */
export const getManyStatement: string = `select place, if(length(value) > ?, '', value) as value,
    cast(version as char) as version
  from json_table(?, '$[*]' columns (
      place for ordinality,
      asked_space ${varchar(210)} path '$[0]',
      asked_name ${varchar(512)} path '$[1]'
    )) as asked
    straight_join holdfast_record force index (primary) on space = asked_space and name = asked_name
  where ${isLive}`

export const listStatement: string = `select name, value, cast(version as char) as version
  from holdfast_record where space = ? and name > ? and ${isLive} order by name limit ?`

export const listDueStatement: string = `select name, value, cast(version as char) as version,
    cast(due - ${nowUs} as char) as due_in_us
  from holdfast_record force index (holdfast_record_due)
  where space = ? and due is not null and instr(name, ?) = 1 and ${isLive} order by due limit ?`

export const lastWakePoll: Poll = {
  columns: `wanted ${varchar(210)} path '$[1]'`,
  answer: `(select woke from holdfast_record force index (holdfast_record_woke)
    where space = k.wanted order by space desc, woke desc limit 1)`,
}
