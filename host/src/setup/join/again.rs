//! `coracle join` on a machine that is set up: it repairs the machine, or moves it to the successor of its
//! cluster.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use coracle::{Epoch, Index};
use coracle_disk::DiskError;
use coracle_server::address::any_address;
use coracle_server::internal::{Lineage, STAGING};
use coracle_store::Client;

use super::{JoinArguments, connect, remove};
use crate::os::{self, IsTerminal};
use crate::settings::config_file::{ConfigFile, Machine};
use crate::settings::key;
use crate::settings::machines::{Registry, cache};
use crate::setup::aside::{Locked, Position, explain};
use crate::setup::invitation::Invitation;
use crate::setup::site::{self, Site};
use crate::setup::survey::{Finding, Membership, PROBE, Survey, Surveyor};
use crate::setup::unit::Paused;
use crate::setup::{address, differs, lineage, own_node};
use crate::system::files::{self, Owner, named};
use crate::system::platform;
use crate::text::print::complain;

/// What the command has changed under a node that may be running.
#[derive(PartialEq, Eq)]
pub enum Changed {
    Nothing,
    /// The members' addresses, or the key.
    Contacts,
    /// The machine's data is set aside.
    Cluster,
}

/// Checks the command against the file, and follows the invitation if there is one.
pub fn run(arguments: &JoinArguments, site: &Site, file: &ConfigFile) -> io::Result<Changed> {
    let own = arguments.machine.check_same(file)?;
    match (own.witness, arguments.witness) {
        (true, false) => return Err(differs(file, "--witness", "Pass --witness again")),
        (false, true) => {
            return Err(differs(file, "a server, not a witness", "Leave out that option"));
        }
        (true, true) | (false, false) => {}
    }
    own_node::check_left_behind(file)?;
    let status = own_node::check_own_address(file)?;
    let source = arguments.invitation_file.as_deref();
    let mut reads_invitation = source.is_some() || !os::stdin().is_terminal();
    if !reads_invitation && status.is_none_or(|status| status.leader.is_none()) {
        complain(
            "This machine is set up, but knows no leader. Paste an invitation, or press Ctrl-D.",
        );
        reads_invitation = true;
    }
    let invitation = if reads_invitation { Invitation::read(source)? } else { None };
    let change = match invitation {
        Some(invitation) => Rejoin { arguments, site, file, own, invitation }.follow()?,
        None => Changed::Nothing,
    };
    if change != Changed::Cluster {
        complain(format_args!(
            "This machine is already set up as {} at {}.",
            own.name, own.address
        ));
    }
    Ok(change)
}

struct Rejoin<'a> {
    arguments: &'a JoinArguments,
    site: &'a Site,
    file: &'a ConfigFile,
    own: &'a Machine,
    invitation: Invitation,
}

/// The cluster of the invitation.
struct Inviter {
    client: Client,
    registry: Registry,
    members: Vec<Machine>,
}

/// What this machine's directory holds.
#[derive(Clone, Copy)]
enum Data {
    Blank,
    Of(Position),
    /// It is damaged, or left from an interrupted command.
    Unusable,
}

impl Data {
    fn is_of(self, epoch: Epoch) -> bool {
        matches!(self, Self::Of(own) if own.epoch == epoch)
    }
}

impl Rejoin<'_> {
    fn follow(&self) -> io::Result<Changed> {
        let Some(key_file) = &self.file.key_file else {
            return Err(differs(self.file, "no key", "Start its node as it is"));
        };
        let has_key = key::open_default(key_file)?.keys().contains(&self.invitation.key());
        let old = Surveyor::of_cluster(self.file, &[])?.ask_twice()?;
        let data = self.data(&old)?;
        if !has_key && self.adopt_key(key_file, &old, data)? {
            return Ok(Changed::Contacts);
        }
        let is_unusable = matches!(data, Data::Unusable);
        let lacks_cache = cache::read(&self.file.data_dir).is_none();
        let mut inviter = match self.ask() {
            Ok(Some(inviter)) => inviter,
            Ok(None) | Err(_) if !has_key => return Err(io::Error::other(OLD_INVITATION)),
            Ok(None) if is_unusable => return Err(io::Error::other(NO_OTHER_SERVER)),
            Err(why) if is_unusable || lacks_cache => return Err(why),
            Ok(None) => return Ok(Changed::Nothing),
            Err(why) if matches!(data, Data::Of(_)) && self.names_other_ancestors()? => {
                return Err(io::Error::other(format!("{why}. {SUPERSEDED}")));
            }
            Err(why) => {
                complain(format_args!("warning: {why}"));
                return Ok(Changed::Nothing);
            }
        };
        let (is_listed, is_same) = (
            inviter.members.iter().any(|it| it.id == self.own.id),
            inviter.client.epoch().is_some_and(|epoch| data.is_of(epoch)),
        );
        let belongs = match data {
            Data::Of(own) => is_same && is_listed && !own.is_contradicted,
            Data::Blank => inviter.registry.knows(self.own) && self.conflict(&inviter).is_none(),
            Data::Unusable => false,
        };
        if !belongs || !has_key {
            match (self.arguments.force, is_same) {
                (true, _) => {}
                (false, _) if matches!(data, Data::Of(own) if own.is_contradicted) => {
                    return Err(io::Error::other(CONTRADICTED));
                }
                (false, true) => return Err(io::Error::other(REMOVED)),
                (false, false) => self.check_leaving(old, &inviter, data, has_key)?,
            }
            return self.move_to(&mut inviter, data, has_key).map(|()| Changed::Cluster);
        }
        if !lacks_cache {
            return Ok(Changed::Nothing);
        }
        let account = self.site.account()?;
        // The servers in the file may all have been replaced.
        site::hand_over(&self.file.data_dir, account)?;
        cache::write(&self.file.data_dir, &inviter.members, account)?;
        Ok(Changed::Contacts)
    }

    /// Whether the invitation's cluster has seen a restore or a recovery that this machine's has not.
    fn names_other_ancestors(&self) -> io::Result<bool> {
        let ours = Lineage::read(&self.file.data_dir)?.ancestors;
        Ok(self.invitation.ancestors.iter().any(|epoch| !ours.contains(epoch)))
    }

    fn data(&self, old: &Survey) -> io::Result<Data> {
        match Position::of_own(old.own.as_ref(), &self.file.data_dir) {
            Ok(Some(position)) => Ok(Data::Of(position)),
            Ok(None) if self.file.data_dir.join(STAGING).exists() => Ok(Data::Unusable),
            Ok(None) => Ok(Data::Blank),
            Err(DiskError::Damaged(damage)) => {
                complain(format_args!("warning: {} is damaged: {}", damage.file, damage.what));
                Ok(Data::Unusable)
            }
            Err(error) => Err(explain(error)),
        }
    }

    /// The addresses under which the others may know this machine.
    fn own_addresses(&self) -> io::Result<Vec<SocketAddr>> {
        Ok([address::fallback_addresses(self.file)?, vec![any_address(&self.own.address)?]]
            .concat())
    }

    /// The invitation's servers, without this machine.
    fn servers(&self) -> io::Result<Vec<SocketAddr>> {
        let own = self.own_addresses()?;
        Ok(self.invitation.servers.iter().copied().filter(|it| !own.contains(it)).collect())
    }

    /// Takes the invitation's key if members of this machine's own cluster answer to it.
    fn adopt_key(&self, key_file: &Path, old: &Survey, data: Data) -> io::Result<bool> {
        let servers = self.servers()?.into_iter().map(Machine::unnamed).collect();
        let survey = Surveyor::with_key(servers, self.invitation.keys()).ask_twice()?;
        let statuses: Vec<_> =
            survey.statuses().filter(|status| data.is_of(status.epoch)).collect();
        if statuses.is_empty() {
            return Ok(false);
        }
        if old.working().next().is_some() {
            return Err(io::Error::other(OTHER_KEY));
        }
        // Only a majority shows that the key is not a retired one.
        if !self.arguments.force && statuses.iter().all(|status| status.leader.is_none()) {
            return Err(io::Error::other(DOUBTFUL_KEY));
        }
        site::write_key(key_file, &self.invitation.key(), self.site.account()?)?;
        complain("This machine had another key than its cluster, and has the invitation's now.");
        Ok(true)
    }

    /// `None` if the invitation names no other server.
    fn ask(&self) -> io::Result<Option<Inviter>> {
        let servers = self.servers()?;
        if servers.is_empty() {
            return Ok(None);
        }
        let mut client = connect(self.arguments, &servers, &self.invitation)?;
        client.session().limit(self.arguments.machine.timeout.unwrap_or(2 * PROBE));
        let Membership { registry, members } = Membership::read(&mut client)?;
        Ok(Some(Inviter { client, registry, members }))
    }

    /// Refuses to leave for an unrelated cluster, or one that works.
    fn check_leaving(
        &self,
        old: Survey,
        inviter: &Inviter,
        data: Data,
        has_key: bool,
    ) -> io::Result<()> {
        let (theirs, ours) =
            (&self.invitation.ancestors, Lineage::read(&self.file.data_dir)?.ancestors);
        let is_related = match data {
            _ if has_key || ours.iter().any(|epoch| theirs.contains(epoch)) => true,
            Data::Of(own) => theirs.contains(&own.epoch),
            // Such a machine has no data to lose.
            Data::Blank | Data::Unusable => !theirs.is_empty() && inviter.registry.knows(self.own),
        };
        if !is_related {
            return Err(io::Error::other(UNRELATED));
        }
        if matches!(data, Data::Of(_))
            && inviter.client.epoch().is_some_and(|it| ours.contains(&it))
        {
            return Err(io::Error::other(ANCESTOR));
        }
        let works =
            |survey: &Survey| survey.working().any(|epoch| Some(epoch) != inviter.client.epoch());
        if works(&old) || works(&Surveyor::of_cluster(self.file, &[])?.await_elections(old)?) {
            return Err(io::Error::other(STILL_WORKS));
        }
        Ok(())
    }

    /// Sets this machine's data aside, so that its node joins the inviting cluster under its old name.
    fn move_to(&self, inviter: &mut Inviter, data: Data, has_key: bool) -> io::Result<()> {
        let Self { site, file, .. } = *self;
        let conflict = self.conflict(inviter).cloned();
        conflict.iter().try_for_each(|conflict| self.check_gone(conflict))?;
        let (own, account) = (self.identity_in(inviter)?, site.account()?);
        let paused = Paused::new(site)?;
        let locked = Locked::new(&file.data_dir, account)?;
        if let Some(conflict) = &conflict {
            remove(&mut inviter.client, conflict)?;
            inviter.members.retain(|member| member != conflict);
        }
        Registry::enter(&mut inviter.client, &own)?;
        let theirs = self.last_index(inviter)?;
        let ours = if let Data::Of(own) = data { own.last } else { Index::ZERO };
        lineage::reach(&file.data_dir, ours.max(theirs.unwrap_or_default()))?;
        let is_other = inviter.client.epoch().is_some_and(|epoch| !data.is_of(epoch));
        if let Some(theirs) = theirs.filter(|theirs| is_other && *theirs < ours) {
            complain(format_args!(
                "warning: this machine had reached version {ours}, and that cluster is at {theirs}. \
                 Restart all clients, or restore again with --after-version {ours}"
            ));
        }
        if let Some(path) = file.key_file.as_deref().filter(|_| !has_key) {
            site::write_key(path, &self.invitation.key(), account)?;
        }
        paused.keep();
        if own.id != self.own.id {
            let found = file.path.metadata().map_err(named(&file.path))?;
            files::replace(
                &file.path,
                &file.renumbered(own.id)?,
                platform::mode(&found),
                Owner::of(&found),
            )?;
            complain(format_args!(
                "Another machine is node {} there, so this is node {}.",
                self.own.id, own.id
            ));
        }
        locked.set_aside()?;
        inviter.members.retain(|member| member.id != own.id);
        cache::write(&file.data_dir, &inviter.members, account)?;
        site::hand_over(&file.data_dir, account)?;
        complain(format_args!(
            "Joining the invitation's cluster as {} at {}.",
            own.name, own.address
        ));
        Ok(())
    }

    /// The highest index among the inviting cluster's members that answer.
    fn last_index(&self, inviter: &Inviter) -> io::Result<Option<Index>> {
        let survey = Surveyor::with_key(inviter.members.clone(), self.invitation.keys()).ask()?;
        let members =
            survey.statuses().filter(|status| Some(status.epoch) == inviter.client.epoch());
        Ok(members.map(|status| status.last.index).max())
    }

    /// The member that has this machine's place in the inviting cluster, but is another machine.
    fn conflict<'m>(&self, inviter: &'m Inviter) -> Option<&'m Machine> {
        let own = self.own;
        let is_own = |member: &Machine| {
            let is_here = |address| own_node::is_own_address(self.file, address);
            member.id == own.id && member.address.parse().is_ok_and(is_here)
        };
        let is_same_slot = |member: &&Machine| {
            member.name == own.name || !member.has_name() && member.id == own.id
        };
        inviter.members.iter().filter(is_same_slot).find(|member| !is_own(member))
    }

    /// Refuses to take the place of a machine that runs, or of any without `--replace`.
    fn check_gone(&self, conflict: &Machine) -> io::Result<()> {
        let survey =
            Surveyor::with_key(vec![conflict.clone()], self.invitation.keys()).ask_twice()?;
        let Machine { name, address, .. } = conflict;
        let remedy = if survey.others.iter().any(Finding::has_listed_id) {
            format!(
                "It is running, so this machine needs another `name` in {}",
                self.file.path.display()
            )
        } else if self.arguments.replace {
            return Ok(());
        } else {
            format!(
                "If it is gone for good, pass --replace, or run `coracle member remove {name}` there"
            )
        };
        Err(io::Error::other(format!(
            "that cluster has another machine named {name}, at {address}; nothing was changed. {remedy}"
        )))
    }

    /// This machine with an id that is free there. One that joined after a backup may have lost its own.
    fn identity_in(&self, Inviter { registry, members, .. }: &Inviter) -> io::Result<Machine> {
        let own = self.own;
        let all = || registry.machines.iter().chain(members);
        if all().all(|it| it.id != own.id || it.name == own.name || !it.has_name()) {
            return Ok(own.clone());
        }
        let last = all().chain(&self.file.listed).map(|it| it.id).max().unwrap_or(0);
        let id = last.checked_add(1).ok_or_else(|| io::Error::other("the ids are used up"))?;
        Ok(Machine { id, ..own.clone() })
    }
}

const DOUBTFUL_KEY: &str = "the invitation has another key, which only members without a leader use; nothing \
    was changed. It may be a retired one: then run `coracle invite` here and `coracle join` there. --force \
    takes it regardless";
const CONTRADICTED: &str = "this machine has halted with committed changes that its cluster lost, and may have \
    the only copy; nothing was changed. `coracle recover` continues from them, and --force sets them aside";
const ANCESTOR: &str = "the invitation is for the cluster that this machine's was restored or recovered from; \
    nothing was changed. To keep the new one, run `coracle invite` here. --force goes back, and sets this \
    machine's data aside";
const SUPERSEDED: &str = "The invitation is for a restored or recovered cluster, which supersedes this \
    machine's data, so nothing was started. Repeat this command once that cluster answers. If it was given \
    up, leave out the invitation";
const OLD_INVITATION: &str = "the invitation has another key than this machine, and no other server answers \
    to it; nothing was changed. It may be old: print a new one with `coracle invite` on a healthy member";
const OTHER_KEY: &str = "the invitation has another key, but this machine's own still works; nothing was \
    changed. Finish the rotation with `coracle key`";
const NO_OTHER_SERVER: &str = "this machine's data is unusable, and the invitation names no other server; \
    nothing was changed. Run `coracle invite` on one or, if there is none, see `coracle restore`";
const REMOVED: &str = "this machine was removed from that cluster; nothing was changed. --force sets its data \
    aside, and joins again";
const UNRELATED: &str = "the invitation has another key, and its cluster is not known to descend from this \
    machine's; nothing was changed. Check that it is the right one, and prefer that of the restored server. --force joins it regardless, and sets \
    this machine's data aside";
const STILL_WORKS: &str = "the invitation is for another cluster, but this machine's own still works; nothing \
    was changed. To give that one up, first stop all its nodes with `systemctl disable --now coracle`. \
    --force takes only this machine out of it";
