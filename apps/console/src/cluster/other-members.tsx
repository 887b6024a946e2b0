// Links to the consoles of the other members while the serving member is unreachable.

import { linkTo, route } from "../route.ts";
import { memberName } from "./view.ts";
import { cluster, clusterProblem } from "./watch.ts";

export function OtherMembers() {
  const view = clusterProblem.value === null ? null : cluster.value;
  const links = (view?.members ?? []).flatMap((member) => {
    const url = member.clientUrls.find((one) => /^https?:/.test(one));
    if (member.id === view?.answeredBy || url === undefined) return [];
    return <a href={`${url}/ui/${linkTo(route.value.page, route.value.key)}`}>{memberName(member)}</a>;
  });
  return links.length === 0 ? null : (
    <p class="banner" role="status">
      This member is unreachable. Open this page on {links.map((link, at) => [at > 0 && " or ", link])}.
    </p>
  );
}
