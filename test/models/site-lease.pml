/*
 * A VM that another site may take over from its replica (docs/internals/design.md, Failover between sites). Does it ever
 * run at both sites? site-lease.test.ts has Spin check this model.
 *
 * The VM's site has a log, and the VM may change hosts there. The holder of the replica is at another site. The mesh's
 * log decides between a disarming and a takeover. Requests wait for any time, or are lost, and every peer may restart.
 * A proposal may arrive several times and by any route, which covers those that other voters pass on.
 * The mesh's log may be recovered once, after which its old generation lives on. The site's log may be recovered once
 * too, from any earlier state.
 *
 * The model leaves out the bound on lost writes and restored data folders. The simulator's scenario `site-failover`
 * checks the former on the real code.
 *
 * -DFAULT=n leaves one rule out, and Spin then has to find a double run:
 *    1  The holder bars renewals before it proposes the takeover.
 *    2  The lease counts from the sending of a renewal.
 *    3  The lease is on the host's disk.
 *    4  The lease stays until the disarming is committed.
 *    5  The lease is in the site's log, so it binds every later host there.
 *    6  After a recovery of the mesh, only the holder's waiver ends a lease.
 *    7  Terms are numbered, so late ones are void.
 *    8  A holder that restarts waits again.
 *    9  A recovery of the mesh disarms.
 *   10  A host that takes the VM over in a recovered log of the site doubts the lease.
 *   11  A host keeps its own record of a lease that a recovered log of the site lacks.
 * -DFAULT=12 is no fault. It asserts that no takeover happens, which has to fail in a model that is not trivially safe.
 */
#ifndef FAULT
#define FAULT 0
#endif
#define LEASE 2
#define TAKE 3   /* The holder waits one tick longer than the lease, for drift. */
#define TERMS 2  /* Arming n has the number 2n-1 in the mesh's log, and its disarming has 2n. */
#define DOUBTED (TERMS + 1)  /* A doubted lease stands for all leases so far, and has no known holder. */

/* The mesh's log in each generation. An odd number means that the VM is armed. */
byte number[2]; bool taken[2];
bool isRecovered; byte genSite, genHolder;

/* The site's log. It is stale from its recovery until the VM's host has stated its terms again. */
byte lease, leaseGen; bool isSiteRecovered, isStale;
byte armings;

/* The VM's present host, whose guest runs whenever it may. `note` is the lease in its grant. */
byte note, noteGen, fence;

/* The proposals that were sent to each generation, one bit for each arming. Each may arrive at any time. */
byte toArm[2], toTake[2];

/* The renewal that is on its way, and what is left of the lease that it gives. */
byte asked, left; bool isConfirmed;

/* The holder. */
byte silent, bar, waived;

#define runsHere (note == 0 || fence > 0)
#define runsThere (taken[0] || taken[1])
#define FORGET asked = 0; left = 0; isConfirmed = false
#define last (note == DOUBTED -> armings : note)
#define isDisarmed (number[genSite] >= 2*last && !taken[genSite] && (noteGen == genSite || FAULT == 6))
#define isEnded (FAULT == 4 || waived >= note || isDisarmed)
#define APPLY(g, n) \
  :: d_step { (toArm[g] & (1 << n)) && !taken[g] && (number[g] < 2*n-1 || FAULT == 7) -> number[g] = 2*n-1 } \
  :: d_step { armings >= n && genSite >= g && !taken[g] && number[g] < 2*n -> number[g] = 2*n } \
  :: d_step { (toTake[g] & (1 << n)) && number[g] == 2*n-1 -> taken[g] = true }
#define TAKES(n) \
  :: d_step { armings >= n && silent >= TAKE && n > waived -> \
       bar = (FAULT == 1 || bar > n -> bar : n); toTake[genHolder] = toTake[genHolder] | (1 << n) }

active proctype all() {
  do
  :: d_step { fence = (fence > 0 -> fence - 1 : 0); left = (left > 0 -> left - 1 : 0); silent = (silent < TAKE -> silent + 1 : TAKE) }

  /* The mesh's log. It is recovered from a member that has all entries, or from one that lags. */
  APPLY(0, 1) APPLY(0, 2) APPLY(1, 1) APPLY(1, 2)
  :: d_step { !isRecovered -> isRecovered = true; number[1] = number[0] + (FAULT == 9 -> 0 : number[0] % 2); taken[1] = taken[0] }
  :: d_step { !isRecovered -> isRecovered = true }
  :: d_step { isRecovered -> genSite = 1 }
  :: d_step { isRecovered -> genHolder = 1 }

  /* The site's log is recovered with its present terms, with no lease, or with the first lease. */
  :: d_step { !isSiteRecovered -> isSiteRecovered = true; isStale = true }
  :: d_step { !isSiteRecovered -> isSiteRecovered = true; isStale = true; lease = 0; leaseGen = 0 }
  :: d_step { !isSiteRecovered && armings > 1 -> isSiteRecovered = true; isStale = true; lease = 1; leaseGen = 0 }

  /* The host asks for a lease, copies it into its grant, and arms the VM. */
  :: d_step { !isStale && lease == 0 && note == 0 && armings < TERMS -> armings++; lease = armings; leaseGen = genSite }
  :: d_step { !isStale && lease > note -> note = lease; noteGen = leaseGen; fence = 0 }
  :: d_step { FAULT == 11 && isStale && note != lease -> note = lease; noteGen = leaseGen; fence = 0 }
  :: d_step { note > 0 && note <= TERMS && fence > 0 && noteGen == genSite -> toArm[genSite] = toArm[genSite] | (1 << note) }

  /* The host records the end of its lease, which also states its terms to a recovered log. */
  :: d_step { (note > 0 && isEnded) || (note == 0 && isStale) -> note = 0; noteGen = 0; lease = 0; leaseGen = 0; isStale = false }

  /* Another host of the site takes the VM over. */
  :: d_step { true ->
       lease = (isStale && FAULT != 10 -> DOUBTED : lease); isStale = false;
       fence = 0; note = (FAULT == 5 -> 0 : lease); noteGen = leaseGen; FORGET }

  /* The host loses its power. */
  :: d_step { fence = 0; note = (FAULT == 3 -> 0 : note); FORGET }

  /* The host renews its lease. */
  :: d_step { note > 0 && note <= TERMS -> asked = note; left = LEASE; isConfirmed = false }
  :: d_step { isConfirmed && asked == note -> fence = (FAULT == 2 -> LEASE : (left > fence -> left : fence)); FORGET }

  /* The holder confirms a renewal, restarts, takes the VM, or waives a lease. */
  :: d_step { asked > bar && !isConfirmed -> isConfirmed = true; silent = 0 }
  :: silent = (FAULT == 8 -> TAKE : 0)
  TAKES(1) TAKES(2)
  :: d_step { note > waived && note <= TERMS && toTake[0] == 0 && toTake[1] == 0 -> waived = note; bar = (bar > note -> bar : note) }

  :: assert(!(runsHere && runsThere) && !(FAULT == 12 && runsThere))
  od
}
