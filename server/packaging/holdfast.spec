# Packs the files that `stage` collected. Run by .ci/package, which defines the macros that begin with holdfast_.

# The files are packed as they are. .ci/package has removed the symbols.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

Name: holdfast
Version: %{holdfast_version}
Release: %{holdfast_revision}
Summary: Replicated store for parameters, secrets and certificates
License: Apache-2.0
Requires: ca-certificates
Requires(post): /usr/bin/systemd-sysusers, coreutils, findutils, grep, sed

%description
Holdfast gives every node of a small service cluster the same parameters,
secrets and certificates. It replicates them with Raft and needs no shared
disk or external database.

This package contains the server (kvd), the command line (kvctl) and the
agent (kvagent). The notices of the libraries in these programs are in
/usr/share/holdfast/THIRD-PARTY-NOTICES.

%install
mkdir -p "%{buildroot}"
cp -a "%{holdfast_tree}" "%{buildroot}/usr"
cd "%{buildroot}"
install -D -m 0644 usr/share/holdfast/examples/holdfast.default etc/default/holdfast
install -D -m 0644 usr/share/holdfast/examples/needrestart.conf etc/needrestart/conf.d/holdfast.conf
install -D -m 0644 -t usr/share/licenses/holdfast usr/share/doc/holdfast/LICENSE

# The argument of a script is the number of versions that are installed after its step.
%post
set -e
%include %{holdfast_scripts}
systemd-sysusers holdfast.conf
create_folder
reload_units
[ "$1" = 1 ] || restart_running_units systemctl

%preun
%include %{holdfast_scripts}
if [ "$1" = 0 ]; then
    stop_units systemctl
    name_bound_services
fi

%postun
%include %{holdfast_scripts}
reload_units

%files
%config(noreplace) /etc/default/holdfast
%config(noreplace) /etc/needrestart/conf.d/holdfast.conf
/usr/bin/*
/usr/lib/systemd/system/*
/usr/lib/sysusers.d/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
/usr/share/holdfast
%doc /usr/share/doc/holdfast
%doc /usr/share/man/man1/*
%license /usr/share/licenses/holdfast
