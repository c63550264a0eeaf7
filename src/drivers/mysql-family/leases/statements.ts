/**
 * The queries for leases in MySQL and MariaDB. None takes a lock. `../routines/leases.sql` has the procedures.
 */
import type { Poll } from '../polls.ts'
import { nowUs, varchar } from '../sql.ts'

/** The number of names in one page of a listing or a sweep. */
export const listMax = 1_000
/** How long a free name is reserved for the first waiter. Must agree with `../routines/leases.sql`. */
export const turnMs = 1_000
/** The capacity that stands for a read lease. Must agree with `../routines/leases.sql`. */
export const readerCapacity = 2_147_483_647

/** A token is the time of its grant in ms × 1,024, so it also gives the age of the lease. */
export const readStatement: string = `select cast(token as char) as token, holder,
    cast((ends - ${nowUs}) / 1000 as double) as ms, cast(${nowUs} / 1000 - token / 1024 as double) as held_ms
  from holdfast_lease_holder where name = ? and ends > ${nowUs} order by holdfast_lease_holder.token desc`

/** Arguments: the last name of the previous page, the prefix, and the upper bound of the names with that prefix. */
export const listStatement: string = `select distinct name from holdfast_lease_holder
  where name > ? and name >= ? and name < ? and ends > ${nowUs} order by name limit ${listMax}`

export const waitersStatement: string = `select holder, cast((${nowUs} - since) / 1000 as double) as ms
  from holdfast_lease_waiter where name = ? and ends > ${nowUs} order by since`

/** The capacity of a waiter, how many are ahead, and how much is taken. A waiter that is missing or overdue has no answer. */
export const positionPoll: Poll = {
  columns: `name ${varchar(620)} path '$[1]', attempt varchar(64) character set ascii collate ascii_bin path '$[2]'`,
  answer: `json_array(w.capacity,
    (select count(*) from holdfast_lease_waiter a force index (primary) where a.name = w.name and a.since < w.since
      and a.ends > ${nowUs} and least(a.capacity, w.capacity) < ${readerCapacity}),
    (select if(count(*) >= min(h.capacity), ${readerCapacity}, count(*)) from holdfast_lease_holder h force index (primary)
      where h.name = w.name and h.ends > ${nowUs}))`,
  joins: `straight_join holdfast_lease_waiter w force index (primary) on w.name = k.name and w.attempt = k.attempt
    where w.ends > ${nowUs}`,
}
